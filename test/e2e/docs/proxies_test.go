//go:build e2e && linux

package docs

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"klatch/internal/testkit"
	"klatch/internal/testkit/testcluster"
)

// clientTimeout is how long a client waits before it reports that a request hangs.
const clientTimeout = 10 * time.Second

// contenders lists the table's columns. The commands and the files in testdata may contain placeholders.
var contenders = []struct{ name, command string }{
	{"klatch", `{klatch} serve --config klatch.yaml --http {http} --admin {admin} --gossip off
		--store sqlite:klatch.db --store.min-free 1MiB`},
	{"Varnish", "varnishd -F -j none -a {address} -f {dir}/default.vcl -n {dir}/work -s malloc,100m"},
	{"nginx", "nginx -p {dir} -c nginx.conf -e stderr"},
}

// TestProxiesWithMisbehavingOrigins runs all situations against all contenders at once, checks klatch's results, and
// prints a table of the differences.
func TestProxiesWithMisbehavingOrigins(t *testing.T) {
	t.Parallel()
	results := make([][]string, len(situations))
	for row := range results {
		results[row] = make([]string, len(contenders))
	}
	var proxies []*proxy
	for _, c := range contenders {
		proxies = append(proxies, startProxy(t, c.name, c.command))
	}
	for _, p := range proxies {
		p.await(t)
	}
	var running sync.WaitGroup
	for column, p := range proxies {
		for row, s := range situations {
			running.Go(func() { results[row][column] = s.run(p.newTrial(row)) })
		}
	}
	running.Wait()

	fmt.Println("| Situation | klatch | Varnish | nginx |\n|---|---|---|---|")
	for row, s := range situations {
		fmt.Printf("| %s | %s |\n", s.name, strings.Join(results[row], " | "))
	}
	for row, s := range situations {
		if got := results[row][0]; got != s.want {
			t.Errorf("%s: klatch = %q, want %q", s.name, got, s.want)
		}
	}
}

// proxy is a running contender with its own origins.
type proxy struct {
	name, address string
	trials        sync.Map // ID -> *trial
}

// startProxy starts a contender, and stops it when the test ends.
func startProxy(t *testing.T, name, command string) *proxy {
	t.Helper()
	p, dir := &proxy{name: name, address: testkit.ReserveAddress(t)}, t.TempDir()
	serve := func(handler http.HandlerFunc) string {
		server := httptest.NewServer(handler)
		t.Cleanup(server.Close)
		return server.Listener.Addr().String()
	}
	expand := strings.NewReplacer(
		"{klatch}", testcluster.Binary(t, "klatch"), "{dir}", dir, "{address}", p.address,
		"{http}", testkit.ReserveAddress(t), "{admin}", testkit.ReserveAddress(t),
		"{origin}", serve(p.serveOrigin), "{idle}", serve(p.serveOrigin), "{down}", testkit.ReserveAddress(t),
		"{busy}", serve(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) }),
	).Replace
	for _, file := range []string{"klatch.yaml", "default.vcl", "nginx.conf"} {
		text := expand(readFile(t, filepath.Join("testdata", file)))
		check(t, os.WriteFile(filepath.Join(dir, file), []byte(text), 0o600))
	}
	args := strings.Fields(command)
	for i := range args {
		args[i] = expand(args[i])
	}
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Dir = dir
	testcluster.Start(t, cmd)
	return p
}

// await waits until the proxy caches, which klatch does only once it has read its store.
func (p *proxy) await(t *testing.T) {
	t.Helper()
	c := p.newTrial(-1).serving(lasting)
	testkit.Eventually(t, time.Minute, func() error {
		if first, second := c.get(""), c.get(""); first.status != http.StatusOK || first.body != second.body {
			return fmt.Errorf("%s responds with %s and %s, want a cached page", p.name, first, second)
		}
		return nil
	})
}

// serveOrigin passes a request to the trial that sent it.
func (p *proxy) serveOrigin(w http.ResponseWriter, r *http.Request) {
	found, ok := p.trials.Load(r.Header.Get("Trial"))
	if !ok {
		return // a health check
	}
	if r.Method == "PURGE" { // nginx forwards it
		w.WriteHeader(http.StatusMethodNotAllowed)
		return
	}
	c := found.(*trial)
	(*c.origin.Load())(w, r, c.fetches.Add(1))
}

// origin handles a trial's nth request to the origin, counted from 1.
type origin func(w http.ResponseWriter, r *http.Request, n int64)

// trial is one situation with one contender.
type trial struct {
	address, id string
	origin      atomic.Pointer[origin]
	fetches     atomic.Int64
}

func (p *proxy) newTrial(row int) *trial {
	c := &trial{address: p.address, id: strconv.Itoa(row)}
	p.trials.Store(c.id, c)
	return c
}

func (c *trial) handle(o origin) *trial {
	c.origin.Store(&o)
	return c
}

// serving sets an origin whose responses have the given fields, and their sequence number as the body.
func (c *trial) serving(fields ...string) *trial {
	return c.handle(func(w http.ResponseWriter, _ *http.Request, n int64) { respond(w, n, fields...) })
}

// echoing sets an origin whose responses have the given fields, and the value of a request field as the body.
func (c *trial) echoing(name string, fields ...string) *trial {
	return c.handle(func(w http.ResponseWriter, r *http.Request, _ int64) { respond(w, r.Header.Get(name), fields...) })
}

func respond(w http.ResponseWriter, body any, fields ...string) {
	set(w.Header(), fields...)
	_, _ = fmt.Fprint(w, body)
}

// set adds fields given as "Name: value".
func set(header http.Header, fields ...string) {
	for _, field := range fields {
		name, value, _ := strings.Cut(field, ": ")
		header.Add(name, value)
	}
}

// reply is a complete response, or a failure with status 0 and a description as the body.
type reply struct {
	status int
	header http.Header
	body   string
}

// String returns the status or the failure.
func (r reply) String() string {
	if r.status == 0 {
		return r.body
	}
	return strconv.Itoa(r.status)
}

// path returns the path of the trial's page.
func (c *trial) path() string { return "/" + c.id + "/page" }

func (c *trial) get(query string, fields ...string) reply {
	return c.send(http.MethodGet, c.path()+query, "", fields...)
}

// send sends a request on a new connection.
func (c *trial) send(method, target, body string, fields ...string) reply {
	request, err := http.NewRequest(method, "http://"+c.address+target, strings.NewReader(body))
	if err != nil {
		panic(err)
	}
	set(request.Header, append(fields, "Trial: "+c.id)...)
	client := http.Client{
		Timeout: clientTimeout, Transport: &http.Transport{DisableKeepAlives: true, DisableCompression: true},
	}
	response, err := client.Do(request)
	var text []byte
	if err == nil {
		defer response.Body.Close()
		text, err = io.ReadAll(response.Body)
	}
	if failure, ok := err.(net.Error); ok && failure.Timeout() {
		return reply{body: "hangs"}
	} else if err != nil {
		return reply{body: "aborted"}
	}
	return reply{response.StatusCode, response.Header, string(text)}
}
