import Menu from "../menu";

export function getStaticProps() {
  return { props: { text: "Secret archive" } };
}

// Archive uses the Pages Router.
export default function Archive({ text }) {
  return (
    <>
      <Menu />
      <main>{text}</main>
    </>
  );
}
