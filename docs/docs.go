// Package docs embeds the manual, which the HTTP API serves under /docs/.
package docs

import "embed"

// Files holds the manual by path, such as reference/http-api.md.
//
//go:embed README.md getting-started how-to reference design openapi.yaml
var Files embed.FS
