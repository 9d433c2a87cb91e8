// Package proxy implements a caching reverse proxy. The proxies on all nodes act as a single cache, sharing fetches and
// purges.
//
// Package httpcache makes the caching decisions; this package stores, fetches and serves:
//
//	Serve                  serve.go      rejects malformed requests, handles PURGE
//	│
//	├─ applyRules          rules.go      matches the site's rules, removes what they ignore
//	│
//	├─ lookup              lookup.go     looks in memory, checks purges, consults the policy
//	│  └─ serveHit         reply.go      a hit: served from memory, compressed if possible (transcode.go)
//	│
//	└─ forward             forward.go    a miss or a write: via httputil.ReverseProxy, whose transport is
//	   │
//	   RoundTrip           transport.go  collapses concurrent requests into one flight (flight.go)
//	   │
//	   run, fetch          fetch.go      fetches the response for all waiters, trying in order:
//	   ├─ fetchFromDisk    disktier.go     the local disk
//	   ├─ fetchFromPeer    peer.go         a peer that has the response or is fetching it
//	   └─ fetchFromOrigin  fetch.go        an origin (origin.go, package upstream)
//	   │
//	   receive             fetch.go      streams the body to all clients through a spool (spool.go)
//	                                     and caches the response in memory (memory.go); a large body goes
//	                                     through a file instead (large.go), and ranges are cut from either (ranges.go)
//
// Explain (explain.go) takes the same steps up to the lookup, and reports the result instead of acting on it.
//
// Every stored response carries the purge epoch at which its fetch began. A purge records a higher epoch for each of
// its scopes, which are sets of responses (see package purge). This invalidates all older responses in the scope on
// every node, whether in memory, on disk or in flight.
package proxy
