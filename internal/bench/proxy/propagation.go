package proxy

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"time"

	"klatch/internal/bench"
	"klatch/internal/bench/launch"
)

const (
	devices      = 3 // of the user
	eventTimeout = 30 * time.Second
)

// streams reads the lines of streaming responses.
type streams struct {
	lines   []chan line
	cancel  context.CancelFunc
	readers sync.WaitGroup
}

type line struct {
	text    string
	arrived time.Time
}

// subscribe opens a stream for each URL. The caller must call close, even after an error.
func (r *run) subscribe(ctx context.Context, urls ...string) (*streams, error) {
	ctx, cancel := context.WithCancel(ctx)
	s := &streams{cancel: cancel}
	for _, url := range urls {
		request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
		if err != nil {
			return s, err
		}
		response, err := r.client.Do(request)
		if err != nil {
			return s, err
		}
		lines := make(chan line, 1024)
		s.lines = append(s.lines, lines)
		s.readers.Go(func() {
			defer response.Body.Close()
			for scanner := bufio.NewScanner(response.Body); scanner.Scan(); {
				select {
				case lines <- line{scanner.Text(), time.Now()}:
				case <-ctx.Done():
				}
			}
		})
	}
	return s, nil
}

func (s *streams) close() {
	s.cancel()
	s.readers.Wait()
}

// await waits on each stream for a line that contains text, and returns the arrival times.
func (s *streams) await(ctx context.Context, text string) (arrivals []time.Time, err error) {
	ctx, cancel := context.WithTimeout(ctx, eventTimeout)
	defer cancel()
	for len(arrivals) < len(s.lines) {
		select {
		case l := <-s.lines[len(arrivals)]:
			if strings.Contains(l.text, text) {
				arrivals = append(arrivals, l.arrived)
			}
		case <-ctx.Done():
			return nil, fmt.Errorf("wait for the event for %s: %w", text, context.Cause(ctx))
		}
	}
	return arrivals, nil
}

// eventURLs returns the URLs of n event streams for the user, spread over the given nodes.
func eventURLs(apis []string, n int) (urls []string) {
	for i := range n {
		urls = append(urls, "http://"+apis[i%len(apis)]+"/v1/events?topic=principal%3A"+user)
	}
	return urls
}

// awaitFeed waits until the given nodes have published all changes so far, by writing a marker and awaiting its event.
func (r *run) awaitFeed(ctx context.Context, apis []string) error {
	events, err := r.subscribe(ctx, eventURLs(apis, len(apis))...)
	defer events.close()
	marker := &document{ID: fmt.Sprintf("%s:marker-%d", user, time.Now().UnixNano())}
	if err == nil {
		err = r.write(ctx, marker)
	}
	if err == nil {
		_, err = events.await(ctx, marker.ID)
	}
	return err
}

// propagation is the second experiment.
func (r *run) propagation(ctx context.Context, proxies *launch.Group) error {
	nodes, route := len(proxies.Addresses), viaSingle
	if nodes > 1 {
		route = viaCluster
	}
	r.logf("propagation, %s", route)
	// The database responds to a feed request only once there is a change. The devices must not get this one's event.
	d := &document{ID: fmt.Sprintf("%s:state-%d", user, nodes)}
	if err := errors.Join(r.write(ctx, d), r.awaitFeed(ctx, proxies.APIs)); err != nil {
		return err
	}
	feed, feedErr := r.subscribe(ctx, documentURL(r.origin, "_changes?feed=continuous&heartbeat=1000&since=0"))
	defer feed.close()
	events, err := r.subscribe(ctx, eventURLs(proxies.APIs, devices)...)
	defer events.close()
	if err := errors.Join(feedErr, err); err != nil {
		return err
	}
	recorder := bench.NewRecorder()
	for range r.Changes {
		if err := r.write(ctx, d); err != nil {
			return err
		}
		changed, feedErr := feed.await(ctx, d.Revision)
		notified, err := events.await(ctx, d.ID)
		if err := errors.Join(feedErr, err); err != nil {
			return err
		}
		for device, at := range notified {
			recorder.Add(max(0, at.Sub(changed[0])), nil) // a proxy may read the feed before this process does
			var read document
			url := documentURL(proxies.Addresses[device%nodes], d.ID)
			if _, err := r.client.Send(ctx, bench.Request{URL: url, JSON: &read}); err != nil {
				return err
			}
			if read.State < d.State {
				recorder.Add(0, errors.New("stale read after the event"))
			}
		}
	}
	r.addRow(propagationExperiment, route, devices, recorder)
	return nil
}
