package caching

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"time"

	"go.uber.org/zap"

	"klatch/internal/telemetry/redact"
)

// One bad response must not block its URL. Two rules ensure that:
//
//   - A body that stops arriving fails after Options.Timeout. The exception is a body of unknown length with a single
//     client, which may be an idle event stream or long poll. It ends when that client disconnects.
//   - A request does not join a flight that is older than Options.Timeout, whatever that flight is waiting for, or one
//     whose response is stale, purged or truncated.

// minOriginRate is the least number of bytes per second, averaged over Options.Timeout, at which a cacheable body of
// known length must arrive. Clients may be waiting for all of such a body before they are sent anything.
const minOriginRate = 500

// errStalled is the timeout error of a body that has stopped arriving.
var errStalled = fmt.Errorf("origin response stalled: %w", os.ErrDeadlineExceeded)

// isEventStream reports whether a response consists of server-sent events. Such a response is never stored or shared:
// it may idle for days, and a client that joined it would get all past events again.
func isEventStream(response *http.Response) bool {
	mediaType, _, _ := strings.Cut(response.Header.Get("Content-Type"), ";")
	return response.ContentLength < 0 && strings.EqualFold(strings.TrimSpace(mediaType), "text/event-stream")
}

// watchCacheable bounds the wait for a body that f is going to store.
func (fe *fetcher) watchCacheable(m *miss, f *flight, response *http.Response, shared bool) {
	if response.ContentLength < 0 && !shared {
		return
	}
	body := fe.origin.watch(m, response, f.cancel)
	body.failed = func() { fe.flights.close(f) } // before a client sees the error and retries
	if response.ContentLength >= 0 {
		body.quota = int(minOriginRate * fe.opts.Timeout / time.Second)
	}
}

// watchUncacheable bounds the wait for a body that has a single client. cancel must abort the origin request.
func (c *originClient) watchUncacheable(m *miss, response *http.Response, cancel func()) {
	if response != nil && response.ContentLength > 0 && response.StatusCode != http.StatusSwitchingProtocols {
		c.watch(m, response, cancel)
	}
}

// watch replaces the body of response with a watchedBody.
func (c *originClient) watch(m *miss, response *http.Response, cancel func()) *watchedBody {
	tenant, host, path := m.site.Tenant, m.client.Host, m.client.URL.Path // the query may contain secrets
	body := &watchedBody{ReadCloser: response.Body, timeout: c.opts.Timeout, left: c.opts.Timeout}
	body.abort = func() {
		c.opts.Logger.Warn("the origin stalled in a response body; check the origin, or raise --origin.timeout",
			zap.String("tenant", tenant), zap.String("host", host), zap.String("path", redact.URL(path)))
		cancel()
	}
	response.Body = body
	return body
}

// watchedBody is a response body that fails with errStalled unless it delivers more than quota bytes within each
// timeout. Only time spent in Read counts, so a slow client cannot cause that.
type watchedBody struct {
	io.ReadCloser
	timeout time.Duration
	quota   int
	abort   func() // unblocks Read
	failed  func() // if set, is called before Read returns an error other than io.EOF

	timer    *time.Timer   // calls abort; runs only during Read
	left     time.Duration // of the current timeout
	received int           // bytes within the current timeout
}

// Read implements io.Reader.
func (b *watchedBody) Read(p []byte) (int, error) {
	began := time.Now()
	if b.timer == nil {
		b.timer = time.AfterFunc(b.left, b.abort)
	} else {
		b.timer.Reset(b.left)
	}
	n, err := b.ReadCloser.Read(p)
	if !b.timer.Stop() && err != io.EOF {
		err = errStalled
	}
	b.left -= time.Since(began)
	b.received += n
	if b.received > b.quota {
		b.left, b.received = b.timeout, 0
	}
	if err != nil && err != io.EOF && b.failed != nil {
		b.failed()
	}
	return n, err
}
