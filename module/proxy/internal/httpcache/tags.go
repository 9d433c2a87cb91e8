package httpcache

import (
	"net/http"

	"klatch/internal/purge"
)

// TagFields returns the canonical names of the response fields that list purge tags.
func TagFields() []string {
	return []string{
		"Surrogate-Key",                  // Fastly
		"Cache-Tag",                      // Cloudflare
		"Cache-Tags", "Purge-Cache-Tags", // Drupal, API Platform
		"X-Cache-Tags", // FOSHttpCache, WordPress plugins
		"Xkey",         // Varnish
	}
}

// tags returns a response's purge tags.
func tags(header http.Header) (found []string) {
	for _, name := range TagFields() {
		for _, line := range header[name] {
			found = append(found, purge.SplitTags(line)...)
		}
	}
	return found
}
