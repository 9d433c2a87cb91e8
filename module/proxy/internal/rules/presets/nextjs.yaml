# Next.js, which sends s-maxage for static and regenerated pages, and private for dynamic ones.

# One URL has an HTML form and several React Server Components forms. Not every response lists the headers in Vary.
- name: components
  unless: {path: [/_next/static/*, /_next/image]}
  vary: [RSC, Next-Router-State-Tree, Next-Router-Prefetch, Next-Router-Segment-Prefetch, Next-Url]
# Next.js uses these headers internally. From a client, they skip middleware or change the page that is stored.
- name: internal-headers
  remove-request-headers: [X-Middleware-Subrequest, X-Now-Route-Matches, X-Matched-Path, X-Invoke-Path, X-Invoke-Status,
    X-Invoke-Query, X-Invoke-Error, X-Invoke-Output]
- name: data
  unless: {path: [/_next/static/*, /_next/image]}
  vary: [X-Nextjs-Data, X-Middleware-Prefetch]
- name: assets
  match: {path: /_next/static/*}
  keep-cookies: []
  ignore-no-cache: true
- name: draft-mode
  match: {cookie: [__prerender_bypass, __next_preview_data]}
  unless: {path: /_next/static/*}
  bypass: true
- name: revalidation
  match: {header: X-Prerender-Revalidate}
  bypass: true
