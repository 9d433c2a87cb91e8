// Package cachetest tests the caching proxies of a cluster. The nodes may be goroutines or processes. The tests decide what the
// origin answers and when, so that no result depends on the speed of the machine.
package cachetest
