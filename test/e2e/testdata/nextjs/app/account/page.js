import { cookies } from "next/headers";

export default async function Account() {
  const member = (await cookies()).get("member");
  return `Hello, ${member?.value ?? "guest"}`;
}
