// Package caching implements a caching reverse proxy. The proxies on all nodes act as a single cache, sharing fetches
// and purges.
//
// Package httpcache makes the caching decisions; this package stores, fetches and serves:
//
//	Proxy.Serve              serve.go      rejects malformed requests, and hands PURGE to the purger (purge.go)
//	│
//	├─ ingress.screenFields  fields.go     removes the fields that the client must not send
//	├─ applyRules            rules.go      matches the site's rules, removes what they ignore
//	├─ cache.lookup          cache.go      looks in memory, checks purges, consults the policy
//	│  └─ Proxy.serveHit     serve.go      a hit: served from memory, compressed if possible (gzip.go)
//	│
//	└─ forwarder.forward     forward.go    a miss or a write: via httputil.ReverseProxy, which calls
//	   │
//	   transport.RoundTrip   transport.go  collapses concurrent requests into one flight (flight.go)
//	   │
//	   fetcher.fetch         fetch.go      fetches the response for all waiters, trying in order:
//	   ├─ diskTier           disktier.go     the local disk
//	   ├─ peers              peer.go         a peer that has the response or is fetching it
//	   └─ originClient       origin.go       an origin (package upstream)
//	   │
//	   fetcher.receive       fetch.go      streams the body to all clients through a spool (spool.go)
//	                                       and caches the response in memory (memory.go)
//
// No part refers back to the Proxy or to a part that calls it.
//
// Every stored response carries the purge epoch at which its fetch began. A purge records a higher epoch for each of
// its scopes, which are sets of responses (see package purge). This invalidates all older responses in the scope on
// every node, whether in memory, on disk or in flight.
package caching
