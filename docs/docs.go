// Package docs has no API. It links the manual into the server, because only a package in this directory can embed it.
package docs

import (
	"embed"

	"klatch/internal/manual"
)

//go:embed README.md getting-started how-to reference design openapi.yaml
var embedded embed.FS

func init() { manual.Register(embedded) }
