package proxy

import (
	"net/http"

	"klatch/httpcache"
)

// updateFromHead freshens the stored response from a HEAD response, or removes it if it is outdated (RFC 9111, section
// 4.3.5).
func (p *Proxy) updateFromHead(m *miss, exchange httpcache.Exchange) {
	if m.client.Method != http.MethodHead || m.stored == nil {
		return
	}
	switch updated := p.opts.Policy.FreshenFromHead(m.stored.Response, exchange); updated {
	case m.stored.Response:
	case nil:
		p.replace(m.key, m.stored, nil)
	default:
		// The body is unchanged, so keep its epoch; any purge since then still applies.
		p.replace(m.key, m.stored, p.withBodyOf(m.stored, m.key, updated, m.stored.epoch.Load()))
	}
}
