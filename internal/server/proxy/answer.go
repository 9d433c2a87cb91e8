package proxy

import (
	"errors"
	"io"
	"net/http"
	"strings"
	"time"

	"klatch/httpcache"
	"klatch/internal/web/problem"
)

// answer writes a response from memory. It clears found before a long write, so that a slow client does not keep the object
// in memory.
func (p *Proxy) answer(w http.ResponseWriter, r *http.Request, found *lookupResult) {
	o, header := found.object, w.Header()
	o.counts.Hits.Add(1)
	if p.disk != nil {
		p.disk.offer(found.key, o)
	}
	answer := o.Answer(header, r.Method, r.Header, int64(len(o.body)), found.now)
	header["Via"], header["Cache-Status"] = o.via, p.hitStatus(o, found.decision.TTL, found.now)
	if header["Content-Type"] == nil {
		header["Content-Type"] = nil // stops net/http from guessing the type
	}
	w.WriteHeader(answer.Status)
	// Ignore errors of Write: they mean only that the client has gone.
	if answer.Whole && len(o.body) <= maxUncounted {
		_, _ = w.Write(o.body)
		return
	}
	body := p.bodyOf(o, answer)
	*found, o = lookupResult{}, nil
	defer body.Close()
	if _, err := io.Copy(w, body); errors.Is(err, errEvicted) {
		panic(http.ErrAbortHandler) // breaks the connection, so that the client sees that the body is incomplete
	}
}

// bodyOf returns the body of an answer from a stored response. The caller must close it.
func (p *Proxy) bodyOf(o *object, answer httpcache.Answer) io.ReadCloser {
	if answer.Whole {
		answer.Pieces = []httpcache.Piece{{Length: int64(len(o.body))}}
	}
	if len(answer.Pieces) == 0 {
		return http.NoBody
	}
	body, pieces := &pinnedBody{}, make([]io.Reader, len(answer.Pieces))
	for i, piece := range answer.Pieces {
		if piece.Text != "" {
			pieces[i] = strings.NewReader(piece.Text)
			continue
		}
		reader, unpin := p.sending.reader(o, piece.Offset, piece.Length)
		if pieces[i] = reader; unpin != nil {
			body.unpin = append(body.unpin, unpin)
		}
	}
	if body.Reader = pieces[0]; len(pieces) > 1 { // a copy from a MultiReader allocates 32 KiB
		body.Reader = io.MultiReader(pieces...)
	}
	return body
}

// responseFrom returns a stored response in the form that RoundTrip needs. Cookies are the Set-Cookie values for this client
// alone, and may be nil.
func (p *Proxy) responseFrom(m *miss, o *object, cookies []string) *http.Response {
	header := http.Header{}
	answer := o.Answer(header, m.client.Method, m.client.Header, int64(len(o.body)), p.opts.Now())
	if cookies != nil {
		header["Set-Cookie"] = cookies
	}
	response := &http.Response{StatusCode: answer.Status, Header: header, Body: p.bodyOf(o, answer)}
	if answer.Whole {
		response.ContentLength = int64(len(o.body))
	}
	return response
}

// addStatus adds this cache to the Cache-Status and Via fields of a response (RFC 9211; RFC 9110, section 7.6.3).
func (p *Proxy) addStatus(header http.Header, status httpcache.Status) {
	if !p.opts.Details {
		status.Detail = ""
	}
	header["Cache-Status"] = appendCopy(header["Cache-Status"], status.String())
	header["Via"] = p.appendVia(header["Via"])
}

// appendVia adds this cache to the values of a Via field. Do not change the result: other responses share it.
func (p *Proxy) appendVia(values []string) []string {
	if len(values) == 0 {
		return p.answerVia
	}
	return appendCopy(values, p.answerVia[0])
}

// appendCopy appends a value to a copy of values. It does not change values, because other responses share them.
func appendCopy(values []string, value string) []string {
	return append(values[:len(values):len(values)], value)
}

// hitStatus is the Cache-Status field that all hits within one second share.
type hitStatus struct {
	ttl    time.Duration // in whole seconds
	values []string
	at     time.Time // when the first of these hits came
}

func (p *Proxy) hitStatus(o *object, ttl time.Duration, now time.Time) []string {
	ttl = ttl.Truncate(time.Second)
	known := o.status.Load()
	if known == nil || known.ttl != ttl {
		status := httpcache.Status{Cache: p.name, TTL: ttl, HasTTL: true}
		known = &hitStatus{ttl, appendCopy(o.Header["Cache-Status"], status.String()), now}
		o.status.Store(known)
	}
	return known.values
}

// refuseUncached answers 504 to a request with only-if-cached if no stored response can be used (RFC 9111, section 5.2.1.7).
func (p *Proxy) refuseUncached(w http.ResponseWriter, found lookupResult) {
	p.addStatus(w.Header(), httpcache.Status{Cache: p.name, Forward: found.decision.Forward, Detail: "refused"})
	problem.Problem{
		Name: "not-cached", Status: http.StatusGatewayTimeout, Title: "No stored response can be used",
		Detail: "The request has only-if-cached, so the origin is not asked. Send it without only-if-cached.",
	}.Write(w)
}
