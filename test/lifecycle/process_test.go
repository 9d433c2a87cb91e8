//go:build e2e && linux

package lifecycle

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gomodule/redigo/redis"

	"klatch/internal/testkit/netns"
	"klatch/internal/testkit/testcluster"
)

const (
	gossipPort = ":7946"
	apiPort    = ":7070"
	adminPort  = ":7071"
	appPort    = ":7072"
	redisPort  = ":6380"
	proxyPort  = ":8080"
)

const (
	// grayBound is how long a ready node may keep failing writes that a peer completes (docs/reference/guarantees.md).
	grayBound = 5 * time.Second
	// probeInterval and probeTimeout apply to /readyz and to the probe write sent to every node, ready or not.
	probeInterval = 500 * time.Millisecond
	probeTimeout  = 2 * time.Second
	// requestTimeout exceeds the time a node takes to resolve an ambiguous write, so that clients see late
	// acknowledgments.
	requestTimeout = 12 * time.Second
)

var httpClient = &http.Client{Transport: &http.Transport{DialContext: netns.Dial, MaxIdleConnsPerHost: 1024}}

// process is one run of a node. It is safe for concurrent use.
type process struct {
	*testcluster.Process
	name, ip string
	probe    string // ID of the document that checkWrite writes

	mayExit atomic.Bool
	pauses  atomic.Int32 // incremented as each pause begins and ends, so it is odd while the process is paused
	ready   atomic.Bool  // as a load balancer sees it

	mu         sync.Mutex // guards the fields below
	worksSince time.Time  // start of the current series of successful probe writes; zero if the last one failed
	workedLast time.Time  // start of the last successful probe write
}

type response struct {
	status int
	header http.Header
	body   []byte
}

func (r response) String() string {
	return fmt.Sprintf("%d %s", r.status, strings.TrimSpace(string(r.body)))
}

// cookie returns the NAME=VALUE of the cookie that the response sets, if any.
func (r response) cookie() string {
	cookie, _, _ := strings.Cut(cmp.Or(r.header.Get("Set-Cookie"), r.header.Get("Klatch-Set-Cookie")), ";")
	if strings.HasPrefix(cookie, "klatch-server=") { // HAProxy's affinity cookie, which follows the session's
		return ""
	}
	return cookie
}

// unconfirmed returns the nodes that did not confirm the invalidation for a write.
func (r response) unconfirmed() []string {
	return strings.Fields(strings.ReplaceAll(r.header.Get("Klatch-Unconfirmed"), ",", " "))
}

// request sends an HTTP request. headers alternates names and values.
func request(timeout time.Duration, method, url, body string, headers ...string) (response, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		return response{}, err
	}
	r.Header.Set("Klatch-Client", "test")
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	r.Host = cmp.Or(r.Header.Get("Host"), r.Host)
	got, err := httpClient.Do(r)
	if err != nil {
		return response{}, err
	}
	defer got.Body.Close()
	text, err := io.ReadAll(got.Body)
	return response{got.StatusCode, got.Header, text}, err
}

// errNotFound means that a node handled the request but found no record.
var errNotFound = errors.New("not found")

// call sends a request to the node. Any non-2xx status is an error.
func (p *process) call(timeout time.Duration, method, portAndPath, body string, headers ...string) (response, error) {
	got, err := request(timeout, method, "http://"+p.ip+portAndPath, body, headers...)
	switch {
	case err != nil:
	case got.status == http.StatusNotFound:
		err = fmt.Errorf("%s: %s %s: %w: %s", p.name, method, portAndPath, errNotFound, got)
	case got.status/100 != 2:
		err = fmt.Errorf("%s: %s %s: %s", p.name, method, portAndPath, got)
	}
	return got, err
}

func (p *process) dialRedis(ctx context.Context) (redis.Conn, error) {
	return redis.DialContext(ctx, "tcp", p.ip+redisPort, redis.DialContextFunc(netns.Dial))
}

// redisReply sends one Redis command on a new connection.
func (p *process) redisReply(timeout time.Duration, command string, args ...any) (any, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	conn, err := p.dialRedis(ctx)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	return redis.DoContext(conn, ctx, command, args...)
}

// redis sends one Redis command whose reply is a number.
func (p *process) redis(timeout time.Duration, command string, args ...any) (int, error) {
	n, err := redis.Int(p.redisReply(timeout, command, args...))
	if errors.Is(err, redis.ErrNil) {
		err = fmt.Errorf("%s: %s %v: %w", p.name, command, args, errNotFound)
	}
	return n, err
}

func (p *process) checkReady() error {
	_, err := p.call(grayBound, http.MethodGet, apiPort+"/readyz", "")
	return err
}

func (p *process) checkWrite() error {
	_, err := p.call(probeTimeout, http.MethodPut, apiPort+"/v1/documents/"+p.probe, time.Now().String())
	return err
}

// shows returns nil if a page of the admin listener contains text, whatever its status.
func (p *process) shows(path, text string) error {
	got, err := request(probeTimeout, http.MethodGet, "http://"+p.ip+adminPort+path, "")
	if err == nil && !strings.Contains(string(got.body), text) {
		return fmt.Errorf("%s of %s = %.500s, want %q in it", path, p.name, got, text)
	}
	return err
}

// member is an entry in a node's view of the cluster.
type member struct{ Name, State, Address string }

// checkHealthy returns nil if the node sees exactly the given members, lists only the warnings and is in sync.
func (p *process) checkHealthy(want []member, warnings []string) error {
	var view struct{ Members []member }
	status := p.status()
	if json.Unmarshal([]byte(status), &view) != nil {
		return errors.New(status)
	}
	view.Members = slices.DeleteFunc(view.Members, func(m member) bool { return m.State == "stopped" })
	if len(view.Members) != len(want) || len(without(want, view.Members...)) > 0 {
		return fmt.Errorf("members = %v, want %v", view.Members, want)
	}
	if listed, err := p.problems(); err != nil || !slices.Equal(listed, warnings) {
		return fmt.Errorf("problems = %v, %v, want %v", listed, err, warnings)
	}
	return p.shows("/metrics", "\nklatch_bus_in_sync 1\n")
}

// problems returns the kinds of the problems that the node lists.
func (p *process) problems() (kinds []string, err error) {
	got, err := request(probeTimeout, http.MethodGet, "http://"+p.ip+adminPort+"/readyz", "")
	if err != nil {
		return nil, err
	}
	var readiness struct{ Problems []struct{ Name string } }
	err = json.Unmarshal(got.body, &readiness)
	for _, problem := range readiness.Problems {
		kinds = append(kinds, problem.Name)
	}
	return kinds, err
}

// exposition is the output of /metrics.
type exposition string

func scrape(ip string) (exposition, error) {
	got, err := request(probeTimeout, http.MethodGet, "http://"+ip+adminPort+"/metrics", "")
	return exposition(got.body), err
}

// sum returns the sum of the series that start with prefix. There must be at least one.
func (e exposition) sum(prefix string) (total float64, err error) {
	if !strings.Contains(string(e), "\n"+prefix) {
		return 0, fmt.Errorf("no metric %s", prefix)
	}
	for line := range strings.SplitSeq(string(e), "\n") {
		if strings.HasPrefix(line, prefix) {
			value, err := strconv.ParseFloat(line[strings.LastIndexByte(line, ' ')+1:], 64)
			if err != nil {
				return 0, err
			}
			total += value
		}
	}
	return total, nil
}

// status returns the node's view of the cluster as JSON, or the text of an error.
func (p *process) status() string {
	got, err := p.call(probeTimeout, http.MethodGet, adminPort+"/v1/cluster", "")
	if err != nil {
		return err.Error()
	}
	return string(got.body)
}

// writesSince returns the start of the node's current streak of successful probe writes. ok reports whether one of them
// began after t.
func (p *process) writesSince(t time.Time) (since time.Time, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.worksSince, !p.worksSince.IsZero() && p.workedLast.After(t)
}

// watch polls /readyz like a load balancer and compares the node's write availability with its peers', until the
// process exits.
func (p *process) watch(s *site) {
	var poller sync.WaitGroup
	defer poller.Wait()
	poller.Go(func() {
		for p.wait() {
			pauses, began := p.pauses.Load(), time.Now()
			err := p.checkReady()
			wasReady := p.ready.Swap(err == nil)
			// A process binds its ports before it serves them, so only a node that was ready counts.
			if errors.Is(err, context.DeadlineExceeded) && wasReady && p.ranSince(pauses) {
				s.violation("/readyz of %s did not respond within %s", p.name, time.Since(began).Round(time.Second))
			}
		}
	})
	var failsSince time.Time // start of the current series of failed writes, each begun while the node was ready
	for p.wait() {
		pauses, began, wasReady := p.pauses.Load(), time.Now(), p.ready.Load()
		err := p.checkWrite()
		p.record(began, err)
		if err == nil || !wasReady || !p.ranSince(pauses) {
			failsSince = time.Time{}
			continue
		}
		if failsSince.IsZero() {
			failsSince = began
		}
		limit := began.Add(-grayBound - probeInterval) // ready may be one poll old
		for _, peer := range s.processes() {
			since, ok := peer.writesSince(began.Add(-probeTimeout))
			if ok && since.Before(limit) && failsSince.Before(limit) {
				s.violation("%s is ready, but has failed all writes for %s while %s completed them: %v",
					p.name, began.Sub(failsSince).Round(time.Second), peer.name, err)
				failsSince = time.Time{}
				break
			}
		}
	}
}

func (p *process) record(began time.Time, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err != nil {
		p.worksSince = time.Time{}
		return
	}
	if p.workedLast = began; p.worksSince.IsZero() {
		p.worksSince = began
	}
}

// ranSince reports whether the process has been neither paused nor told to exit since pauses was read.
func (p *process) ranSince(pauses int32) bool {
	return pauses%2 == 0 && p.pauses.Load() == pauses && !p.mayExit.Load()
}

// wait sleeps for probeInterval and reports whether the process is still running.
func (p *process) wait() bool {
	select {
	case <-p.Done():
		return false
	case <-time.After(probeInterval):
		return true
	}
}
