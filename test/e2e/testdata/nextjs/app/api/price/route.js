import { writeFile } from "node:fs/promises";
import { revalidatePath } from "next/cache";

export async function POST(request) {
  await writeFile("price.txt", await request.text());
  revalidatePath("/price");
  revalidatePath("/news");
  return new Response();
}
