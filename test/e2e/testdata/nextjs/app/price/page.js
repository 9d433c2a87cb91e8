import { readFile } from "node:fs/promises";

export default async function Price() {
  return `Tea costs ${await readFile("price.txt")}`;
}
