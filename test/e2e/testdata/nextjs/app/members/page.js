export default function Members() {
  return "Secret recipes";
}
