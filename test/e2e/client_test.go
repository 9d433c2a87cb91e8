//go:build e2e

package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/gomodule/redigo/redis"

	"klatch/cluster"
	"klatch/internal/loadgen"
)

var (
	ok       = []int{http.StatusOK}
	notFound = []int{http.StatusNotFound}
)

func TestMain(m *testing.M) {
	if address := os.Getenv(originAddressEnv); address != "" {
		log.Fatal(serveOrigin(address))
	}
	http.DefaultTransport.(*http.Transport).MaxIdleConnsPerHost = 64 // concurrent clients reuse their connections
	m.Run()
}

func getJSON(url string, v any) error {
	response, err := getAsScript(url)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", url, response.Status)
	}
	return json.NewDecoder(response.Body).Decode(v)
}

// reply is a parsed HTTP response.
type reply struct {
	status               int
	node                 string // the serving node
	degraded, retryAfter string
	etag                 string
	after                string // Klatch-After header: the version of a deleted document
	cookie               string // new session cookie from Set-Cookie or Klatch-Set-Cookie, if any
	unconfirmed          []string
	body                 []byte
	session              struct {
		ID         string
		Secret     string // set only on creation
		Version    string
		Attributes json.RawMessage
	}
	app struct {
		Node, Session, Version string
	}
	problem struct {
		Type, CurrentVersion string
	}
}

// attribute returns an attribute's value as JSON, or its decoded bytes if it is binary.
func (a reply) attribute(name string) string {
	var all map[string]json.RawMessage
	_ = json.Unmarshal(a.session.Attributes, &all) // no attributes yields an empty result
	var opaque struct {
		Base64 []byte `json:"$base64"`
	}
	if json.Unmarshal(all[name], &opaque) == nil && opaque.Base64 != nil {
		return string(opaque.Base64)
	}
	return string(all[name])
}

// request sends an HTTP request and returns the response. Each header has the form "Name: value".
func request(ctx context.Context, method, url, body string, headers ...string) (reply, error) {
	return requestWith(ctx, http.DefaultClient, method, url, body, headers...)
}

func requestWith(ctx context.Context, client *http.Client, method, url, body string, headers ...string) (reply, error) {
	var a reply
	r, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		return a, err
	}
	r.Header.Set("Klatch-Client", "test")
	for _, h := range headers {
		name, value, _ := strings.Cut(h, ": ")
		r.Header.Set(name, value)
	}
	r.Host = r.Header.Get("Host") // if empty, that of the URL
	response, err := client.Do(r)
	if err != nil {
		return a, err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil {
		return a, err
	}
	a.body = text
	a.status, a.node, a.etag = response.StatusCode, response.Header.Get("Klatch-Node"), response.Header.Get("ETag")
	a.after = response.Header.Get("Klatch-After")
	a.degraded, a.retryAfter = response.Header.Get("Klatch-Degraded"), response.Header.Get("Retry-After")
	if names := response.Header.Get("Klatch-Unconfirmed"); names != "" {
		a.unconfirmed = strings.Split(names, ", ")
	}
	response.Header["Set-Cookie"] = append(response.Header["Set-Cookie"],
		response.Header.Values("Klatch-Set-Cookie")...)
	for _, cookie := range response.Cookies() {
		if cookie.Name == "klatch" {
			a.cookie = cookie.Value
		}
	}
	for _, form := range []any{&a.session, &a.app, &a.problem} {
		_ = json.Unmarshal(text, form) // the body may have another shape, or not be JSON
	}
	return a, nil
}

// do sends a request to the node's API and fails the test unless the response status is in statuses.
func (n *node) do(method, path, body string, statuses []int, headers ...string) reply {
	n.t.Helper()
	return send(n.t, method, "http://"+n.API+path, body, statuses, headers...)
}

// deleteEverywhere deletes path. If the response names nodes that have not confirmed that, it waits until they can no
// longer serve their cache entries, as a client has to.
func (n *node) deleteEverywhere(path string) {
	n.t.Helper()
	deleted := n.do(http.MethodDelete, path, "", []int{http.StatusNoContent})
	if len(deleted.unconfirmed) > 0 {
		time.Sleep(cluster.MaxLag)
	}
}

func send(t *testing.T, method, url, body string, statuses []int, headers ...string) reply {
	t.Helper()
	a, err := request(t.Context(), method, url, body, headers...)
	if err != nil {
		t.Fatal(err)
	}
	for _, status := range statuses {
		if a.status == status {
			return a
		}
	}
	t.Fatalf("%s %s: status %d, want one of %v: %+v", method, url, a.status, statuses, a)
	return a
}

func (n *node) create(attributes string) (path string, created reply) {
	n.t.Helper()
	created = n.do(http.MethodPost, "/v1/sessions", `{"attributes":`+attributes+`}`, []int{http.StatusCreated})
	return "/v1/sessions/" + created.session.ID, created
}

// call sends a request to the node's API, and returns an error unless it succeeds.
func (n *node) call(method, path, body string, headers ...string) (reply, error) {
	ctx, cancel := context.WithTimeout(n.t.Context(), maxWait)
	defer cancel()
	got, err := request(ctx, method, "http://"+n.API+path, body, headers...)
	if err == nil && got.status >= http.StatusMultipleChoices {
		err = fmt.Errorf("%s on %s: status %d: %s", method, n.Name, got.status, got.body)
	}
	return got, err
}

// startLoad runs a workload until stop is called or the test ends. stop waits for the requests in flight.
func startLoad(t *testing.T, workload loadgen.Workload) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { workload.Run(ctx) })
	stop = func() {
		cancel()
		running.Wait()
	}
	t.Cleanup(stop)
	return stop
}

// wantNoFailures logs the statistics of a load, and fails the test unless it had requests and all of them succeeded.
func wantNoFailures(t *testing.T, what string, recorder *loadgen.Recorder) loadgen.Stats {
	t.Helper()
	stats := recorder.Stats()
	t.Logf("%s: %d times, median %.1f ms, p99 %.1f ms, longest %.1f ms",
		what, stats.Count, stats.P50, stats.P99, stats.Max)
	if stats.Count == 0 || stats.Errors > 0 {
		t.Errorf("%s: %d succeeded and %d failed, want only successes: %q",
			what, stats.Count, stats.Errors, stats.Samples)
	}
	return stats
}

// update sets an attribute of a session to value, and records the outcome.
func (n *node) update(path string, value int, recorder *loadgen.Recorder) {
	began := time.Now()
	_, err := n.call(http.MethodPatch, path, fmt.Sprintf(`{"n":%d}`, value))
	recorder.Add(time.Since(began), err)
}

func dialRedis(t *testing.T, addresses ...string) (conns []redis.Conn) {
	for _, address := range addresses {
		conn, err := redis.Dial("tcp", address, redis.DialReadTimeout(maxWait), redis.DialWriteTimeout(maxWait))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close() })
		conns = append(conns, conn)
	}
	return conns
}

// getAsScript is like http.Get, with the header that a node without tokens requires.
func getAsScript(url string) (*http.Response, error) {
	r, err := http.NewRequest(http.MethodGet, url, nil)
	if err != nil {
		return nil, err
	}
	r.Header.Set("Klatch-Client", "test")
	return http.DefaultClient.Do(r)
}
