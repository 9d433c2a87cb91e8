// Package httpcache implements the storage and reuse rules of a shared HTTP cache (RFC 9111). It performs no I/O,
// starts no goroutines and never reads the clock; fetching, storing and serving are left to the caller.
//
// A cache handles a GET request like this:
//
//	key := httpcache.Key("https", r.Host, r.URL)
//	stored := httpcache.Select(variants, r.Header) // variants: all responses stored under key
//	decision := policy.Reuse(r.Method, r.Header, stored, now)
//	switch decision.Action {
//	case httpcache.Use, httpcache.UseAndRefresh:
//		reply := stored.Reply(w.Header(), r.Method, r.Header, size, now) // status and body ranges to send
//	case httpcache.Validate:
//		header := httpcache.Conditional(r.Header, stored)
//		// send header to the origin; call policy.Freshen on a 304, otherwise policy.Store
//	case httpcache.Fetch:
//		// send r.Header to the origin, then call policy.Store
//	case httpcache.Refuse:
//		// respond with 504
//	}
//
// If the origin fails, [Policy.OnError] decides whether to serve stale. After an unsafe request such as POST,
// [Invalidate] reports what to evict.
//
// The package also implements RFC 5861 (stale-while-revalidate, stale-if-error), RFC 8246 (immutable), RFC 9211
// (Cache-Status), RFC 9213 (targeted cache control) and RFC 9875 (cache groups).
package httpcache
