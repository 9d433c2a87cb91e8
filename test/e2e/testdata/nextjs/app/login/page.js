export default function Login() {
  return "Please log in";
}
