// Package proxies runs klatch, Varnish and nginx side by side in front of origins that misbehave as real ones do. Run
// it with make compare-proxies, which prints the table in docs/reference/conformance.md.
package proxies
