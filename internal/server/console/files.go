// Package console has the console pages for Redis keys and the HTTP cache.
package console

import "embed"

//go:embed pages
var files embed.FS
