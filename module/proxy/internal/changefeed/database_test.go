package changefeed

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync"
)

// database is a fake CouchDB that serves feed lines recorded from pouchdb-server 4.
type database struct {
	mu    sync.Mutex // guards the fields below
	lines []string   // line n has sequence n
	wake  chan struct{}
	down  bool
	born  int      // creation time; 0 if not reported
	since []string // starting position of each feed request
}

func newDatabase(lines ...string) *database {
	return &database{lines: lines, wake: make(chan struct{})}
}

var recorded = []string{
	`{"id":"ann:cart","changes":[{"rev":"1-13f945554d76000a9b9966c7f4b2dbb4"}],"seq":1}`,
	`{"id":"b/c","changes":[{"rev":"1-8dd548f42b154587e77e2b7139a1ff4c"}],"seq":2}`,
	`{"id":"ann:cart","changes":[{"rev":"2-4a50dba59ea384c8dc609424666dc658"}],"deleted":true,"seq":3}`,
}

func (d *database) change(id string) {
	d.set(func() {
		d.lines = append(d.lines, fmt.Sprintf(`{"id":%q,"changes":[{"rev":"1-0"}],"seq":%d}`, id, len(d.lines)+1))
	})
}

// set runs do under the lock, then wakes the open feed to send new lines, or to end if the database is down.
func (d *database) set(do func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	do()
	close(d.wake)
	d.wake = make(chan struct{})
}

func (d *database) opened() []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return append([]string(nil), d.since...)
}

// RoundTrip implements http.RoundTripper in memory, so that tests can use virtual time.
func (d *database) RoundTrip(r *http.Request) (*http.Response, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	reply := &http.Response{StatusCode: http.StatusOK, Status: "200 OK", Request: r}
	switch {
	case d.down:
		return nil, io.ErrUnexpectedEOF
	case strings.HasSuffix(r.URL.Path, "/_changes"):
		since := r.URL.Query().Get("since")
		d.since = append(d.since, since)
		at, err := strconv.Atoi(since)
		if err != nil {
			return nil, err
		}
		reader, writer := io.Pipe()
		context.AfterFunc(r.Context(), func() { writer.CloseWithError(r.Context().Err()) })
		go d.feed(r.Context(), at, writer)
		reply.Body = reader
	default:
		info := fmt.Sprintf(`{"db_name":"shop","update_seq":%d,"instance_start_time":"%d"}`, len(d.lines), d.born)
		reply.Body = io.NopCloser(strings.NewReader(info))
	}
	return reply, nil
}

func (d *database) feed(ctx context.Context, at int, w *io.PipeWriter) {
	for {
		d.mu.Lock()
		lines, wake, down := d.lines, d.wake, d.down
		d.mu.Unlock()
		if down {
			w.Close()
			return
		}
		for ; at < len(lines); at++ {
			if _, err := io.WriteString(w, lines[at]+"\n"); err != nil {
				return
			}
		}
		ticking, stop := context.WithTimeout(ctx, heartbeat)
		select {
		case <-wake:
		case <-ticking.Done():
			_, _ = io.WriteString(w, "\n") // fails only if the reader has closed the feed
		}
		stop()
		if ctx.Err() != nil {
			return
		}
	}
}
