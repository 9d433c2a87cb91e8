package caching

import (
	"net/http"

	"klatch/module/proxy/internal/httpcache"
)

// updateFromHead freshens the stored response from a HEAD response, or removes it if it is outdated (RFC 9111, section
// 4.3.5).
func (fe *fetcher) updateFromHead(m *miss, exchange httpcache.Exchange) {
	if m.client.Method != http.MethodHead || m.stored == nil {
		return
	}
	switch updated := fe.opts.Policy.FreshenFromHead(m.stored.Response, exchange); updated {
	case m.stored.Response:
	case nil:
		fe.replace(m.key, m.stored, nil)
	default:
		// The body is unchanged, so keep its epoch; any purge since then still applies.
		fe.replace(m.key, m.stored, fe.cache.withBodyOf(m.stored, m.key, updated, m.stored.epoch.Load()))
	}
}
