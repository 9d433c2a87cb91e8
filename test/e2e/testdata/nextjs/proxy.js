import { NextResponse } from "next/server";

// The middleware guards static pages and files, whose Cache-Control allows a cache to share them.
export function proxy(request) {
  if (!request.cookies.has("member")) {
    return NextResponse.redirect(new URL("/login", request.url));
  }
}

export const config = { matcher: ["/members/:path*", "/archive"] };
