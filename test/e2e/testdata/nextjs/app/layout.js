import Menu from "../menu";

export default function Layout({ children }) {
  return (
    <html lang="en">
      <body>
        <Menu />
        <main>{children}</main>
      </body>
    </html>
  );
}
