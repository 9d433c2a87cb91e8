package proxy

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"klatch/internal/loadgen"
)

const (
	devices      = 3 // of the user
	eventsPath   = "/v1/events?topic=user%3A" + user
	eventTimeout = 30 * time.Second
)

// stream is a streaming response that is read in the background.
type stream struct {
	body  io.ReadCloser
	lines chan line // closed when the response ends
}

type line struct {
	text    string
	arrived time.Time
}

// subscribe opens a stream, and registers a cleanup that closes it.
func (r *run) subscribe(url string) stream {
	request, err := http.NewRequestWithContext(r.Context, http.MethodGet, url, nil)
	r.Check(err)
	request.Header.Set("Klatch-Client", "bench")
	response, err := r.Client.Do(request) //nolint:bodyclose // the stream outlives this call
	r.Check(err)
	lines := make(chan line, 1024)
	go func() {
		defer close(lines)
		for scanner := bufio.NewScanner(response.Body); scanner.Scan(); {
			lines <- line{scanner.Text(), time.Now()}
		}
	}()
	s := stream{response.Body, lines}
	r.Cleanup(s.close)
	return s
}

// close ends the stream and waits for its reader.
func (s stream) close() {
	s.body.Close()
	for range s.lines {
	}
}

// await waits for a line that contains text, and returns its arrival time.
func (r *run) await(s stream, text string) time.Time {
	defer time.AfterFunc(eventTimeout, s.close).Stop()
	for {
		l, ok := <-s.lines
		if !ok {
			r.Check(fmt.Errorf("no event for %s: the stream ended or timed out", text))
		}
		if strings.Contains(l.text, text) {
			return l.arrived
		}
	}
}

// awaitFeed waits until the given nodes have published all changes so far, by writing a marker and awaiting its event.
func (r *run) awaitFeed(apis []string) {
	for _, api := range apis {
		events := r.subscribe("http://" + api + eventsPath)
		defer events.close() // or the following experiments would pay for its events
		marker := &document{ID: fmt.Sprintf("%s:marker-%d", user, time.Now().UnixNano())}
		r.write(marker)
		r.await(events, marker.ID)
	}
}

// propagation is the second experiment, for one route with the given number of proxies.
func (r *run) propagation(route string, nodes int) {
	r.Step("propagation, %s", route)
	proxies := r.startProxies(nodes)
	// The database responds to a feed request only once there is a change. The devices must not get this one's event.
	d := &document{ID: fmt.Sprintf("%s:state-%d", user, nodes)}
	r.write(d)
	r.awaitFeed(proxies.APIs)
	feed := r.subscribe(documentURL(r.origin, "_changes?feed=continuous&heartbeat=1000&since=0"))
	var events [devices]stream
	for device := range events {
		events[device] = r.subscribe("http://" + proxies.APIs[device%nodes] + eventsPath)
	}
	var recorder loadgen.Recorder
	for range r.Changes {
		r.write(d)
		changed := r.await(feed, d.Revision)
		for _, s := range events {
			recorder.Add(max(0, r.await(s, d.ID).Sub(changed)), nil) // a proxy may see the change first
		}
		for device := range events {
			var read document
			r.Send(loadgen.Request{URL: documentURL(proxies.Addresses[device%nodes], d.ID), JSON: &read})
			if read.State < d.State {
				recorder.Add(0, errors.New("stale read after the event"))
			}
		}
	}
	r.addRow(propagationExperiment, route, devices, &recorder, 0)
}
