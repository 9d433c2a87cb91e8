// Package routers tests the session middleware on net/http, chi, Gin and Echo.
//
// Each scenario runs over loopback connections on every router, for every way to install the middleware and every use
// of the session. The response must equal that of the same application without klatch, except for the session cookie
// and the headers that keep it out of shared caches.
package routers
