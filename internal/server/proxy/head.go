package proxy

import (
	"net/http"
	"time"

	"klatch/httpcache"
)

// updateFromHead freshens the stored response from a HEAD response, or removes it if it is outdated (RFC 9111, section
// 4.3.5).
func (p *Proxy) updateFromHead(m *miss, response *http.Response, requested time.Time) {
	if m.client.Method != http.MethodHead || m.stored == nil {
		return
	}
	updated := p.opts.Policy.FreshenFromHead(m.stored.Response, httpcache.Exchange{
		Method: http.MethodHead, Request: m.client.Header, Status: response.StatusCode, Header: response.Header,
		Requested: requested, Received: p.opts.Now(),
	})
	switch updated {
	case m.stored.Response:
	case nil:
		p.replace(m.key, m.stored, nil)
	default:
		// The body is unchanged, so keep its epoch; any purge since then still applies.
		p.replace(m.key, m.stored, p.newObject(m.key, updated, m.stored.body, m.stored.epoch.Load()))
	}
}
