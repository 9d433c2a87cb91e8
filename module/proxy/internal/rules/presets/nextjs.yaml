# Next.js sends an s-maxage of up to a year, also for pages that its middleware guards, and purges no cache but its own.
# So it must see every request, unless a later rule makes a path public by raising max-ttl.
- name: revalidate
  max-ttl: 0s
  stale-while-revalidate: 0s
# The path is not enough, since middleware can respond to it with a page.
- name: assets
  match: {path: /_next/static/*, response-header: Cache-Control=*immutable*}
  max-ttl: 365d

# The router fetches a page's data under URLs that a purge of the page would miss. _rsc cannot be ignored, because
# Next.js redirects until it is there.
- name: app-router
  match: {query: _rsc}
  bypass: true
- name: pages-router
  match: {path: "*/_next/data/*"}
  bypass: true
# These headers select another response, which does not always list them in Vary.
- name: variants
  match:
    header: [RSC, Next-Router-State-Tree, Next-Router-Prefetch, Next-Router-Segment-Prefetch, Next-Url, X-Nextjs-Data,
      X-Middleware-Prefetch, X-Prerender-Revalidate]
  bypass: true
- name: draft-mode
  match: {cookie: [__prerender_bypass, __next_preview_data]}
  unless: {path: /_next/static/*}
  bypass: true
# Next.js uses these headers internally. From a client, they skip middleware or change the page that is stored.
- name: internal-headers
  remove-request-headers: [X-Middleware-Subrequest, X-Now-Route-Matches, X-Matched-Path, X-Invoke-Path, X-Invoke-Status,
    X-Invoke-Query, X-Invoke-Error, X-Invoke-Output]
