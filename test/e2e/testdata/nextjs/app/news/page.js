import { readFile } from "node:fs/promises";
import { draftMode } from "next/headers";

export const revalidate = 3600;

export default async function News() {
  const draft = await draftMode();
  return draft.isEnabled ? "Secret draft" : `Now only ${await readFile("price.txt")}`;
}
