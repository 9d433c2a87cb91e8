package httpcache

import (
	"net/http"
	"strings"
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

// SplitTags splits a list of purge tags at commas and whitespace. Applications disagree on the separator, even for the
// same field.
func SplitTags(list string) []string {
	return strings.Fields(strings.ReplaceAll(list, ",", " "))
}

// tags returns a response's purge tags.
func tags(header http.Header) (found []string) {
	for _, name := range TagFields() {
		for _, line := range header[name] {
			found = append(found, SplitTags(line)...)
		}
	}
	return found
}
