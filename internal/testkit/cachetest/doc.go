// Package cachetest is a test suite for a cluster's caching proxies, whether in-process or separate processes. The
// tests control what the origin returns and when, so results do not depend on machine speed.
package cachetest
