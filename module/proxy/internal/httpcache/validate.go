package httpcache

import (
	"maps"
	"net/http"
)

// Conditional returns the request header for revalidating stored (RFC 9111, section 4.3.1). It is a shallow copy of the
// client's header with the preconditions replaced by the cache's own. After a 304, [Response.Reply] evaluates the
// client's preconditions.
func Conditional(request http.Header, stored *Response) http.Header {
	onward := make(http.Header, len(request)+2)
	maps.Copy(onward, request)
	remove(onward, "If-Match", "If-None-Match", "If-Modified-Since", "If-Unmodified-Since", "If-Range", "Range")
	if stored.etag != "" {
		onward["If-None-Match"] = []string{stored.etag}
	}
	if !stored.modified.IsZero() {
		onward["If-Modified-Since"] = []string{trim(stored.Header["Last-Modified"][0])}
	}
	return onward
}

// Freshen updates a stored response from a 304 (RFC 9111, sections 3.2 and 4.3.4). Serve reply to the client and
// replace the stored response with keep. The two differ if the 304 has a client-specific field such as Set-Cookie.
//
// Keep is nil if the updated response could not be stored, for example because the 304 adds a cookie to a page that is
// not public. Both are nil if the 304 does not match the stored response; in that case, remove the stored response and
// retry the request unconditionally.
func (p *Policy) Freshen(stored *Response, x Exchange) (reply, keep *Response) {
	if !stored.identified(x.Header) {
		return nil, nil
	}
	reply = p.merge(stored, x)
	keep = p.permitted(stored, reply, x)
	if keep != nil && keep != stored && len(keep.Header) == len(reply.Header) {
		reply = keep
	}
	return reply, keep
}

// permitted returns the response to store after an update: the updated one, or nil if the origin forbids storage. If
// the refusal may be specific to this request, for example because of its credentials, it returns the old response,
// which remains valid for other requests.
func (p *Policy) permitted(stored, updated *Response, x Exchange) *Response {
	x.Method = http.MethodGet
	x.Status = updated.Status
	x.Header = updated.Header
	storage := p.Store(x)
	if storage.Response == nil && (!storage.HitForMiss || p.Credentials(x.Request) != Anonymous) {
		return stored
	}
	return storage.Response
}

// FreshenFromHead updates a stored GET response from a HEAD response (RFC 9111, section 4.3.5). It returns nil if the
// body has changed, in which case the caller should remove the stored response. If the HEAD response is inconclusive,
// it returns stored unchanged.
func (p *Policy) FreshenFromHead(stored *Response, x Exchange) *Response {
	if x.Status != http.StatusOK || stored.Status != http.StatusOK {
		return stored
	}
	compared := []string{"Last-Modified", "Etag", "Content-Length"}
	otherCoding := x.Header.Get("Content-Encoding") != stored.Header.Get("Content-Encoding")
	if otherCoding {
		compared = compared[:1] // the others depend on the coding
	}
	for _, name := range compared {
		before, now := stored.Header.Get(name), x.Header.Get(name)
		if now != "" && before != "" && now != before {
			return nil
		}
	}
	if x.Header.Get("Etag") == "" && x.Header.Get("Last-Modified") == "" || !stored.hasValidator() ||
		otherCoding && !stored.identified(x.Header) {
		return stored
	}
	updated := p.merge(stored, x)
	return p.permitted(stored, updated, x)
}

// identified reports whether a 304 refers to r (RFC 9111, section 4.3.4). Any validator in the 304 must match. A 304
// without one is accepted because the conditional request named only r.
func (r *Response) identified(header http.Header) bool {
	if etag := trim(header.Get("Etag")); etag != "" {
		return r.etag == "" || withoutWeak(etag) == withoutWeak(r.etag)
	}
	modified := parseDate(header["Last-Modified"])
	return modified.IsZero() || r.modified.IsZero() || !modified.After(r.modified)
}

// merge returns stored updated with the fields of a newer, bodiless response. Fields that describe the stored body are
// preserved (RFC 9111, section 3.2).
func (p *Policy) merge(stored *Response, x Exchange) *Response {
	newer := storable(x.Header, nil)
	remove(newer, "Content-Encoding", "Content-Length", "Content-Md5", "Content-Range", "Etag")
	return p.stored(stored.Status, stored.Updated(newer), x)
}
