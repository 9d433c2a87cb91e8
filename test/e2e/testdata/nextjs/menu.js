"use client";

import Link from "next/link";
import { useEffect, useState } from "react";

// Menu shows the release only once its script has run. Each release gives that script another URL.
export default function Menu() {
  const [release, setRelease] = useState();
  useEffect(() => setRelease(process.env.NEXT_PUBLIC_RELEASE), []);
  return (
    <nav>
      {["/members", "/archive", "/account", "/price", "/news"].map((path) => (
        <Link key={path} href={path}>
          {path}
        </Link>
      ))}
      <output>{release}</output>
    </nav>
  );
}
