//go:build e2e && manual

package e2e

import (
	"bufio"
	"context"
	"crypto/sha256"
	"flag"
	"fmt"
	"io"
	"maps"
	"math/big"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"klatch/internal/loadgen"
	"klatch/internal/testkit/testcluster"
)

var overloadFor = flag.Duration("overload", 5*time.Minute, "how long TestOverload runs with all modules")

const (
	overloadMemory = 512 << 20
	// hostileKeys is the number of large values that the hostile clients use. Together they exceed the near cache.
	hostileKeys = 280
)

// overloaded is a node with two tenants, hog and shop. Each has the host NAME.example and a token whose secret is NAME.
type overloaded struct {
	*node
	hasRedis, hasProxy bool
}

// TestOverload attacks every listener of a node as the tenant hog. The node must stay within its memory, and serve
// every request of the tenant shop. With fewer modules, there are fewer attacks, but the near cache is larger.
func TestOverload(t *testing.T) {
	t.Run("all modules", func(t *testing.T) { overloaded{hasRedis: true, hasProxy: true}.run(t, *overloadFor) })
	t.Run("Redis", func(t *testing.T) { overloaded{hasRedis: true}.run(t, *overloadFor/5) })
	t.Run("core", func(t *testing.T) { overloaded{}.run(t, *overloadFor/5) })
}

func (n overloaded) run(t *testing.T, duration time.Duration) {
	n.node = newNodes(t, 1)[0]
	n.startWithTenants(t)
	n.fillCache(t)
	for _, a := range n.attacks() {
		if a.address == n.Redis && !n.hasRedis || a.address == n.Proxy && !n.hasProxy {
			continue
		}
		startLoad(t, loadgen.Workload{Clients: a.clients, Do: func(_, _ int) { a.send(t) }})
	}
	requests := n.wellBehaved()
	names := slices.Sorted(maps.Keys(requests))
	recorders := make([]loadgen.Recorder, len(names))
	loadgen.Workload{Clients: 1, Duration: duration, Pause: 10 * time.Millisecond, Do: func(_, _ int) {
		for i, name := range names {
			began := time.Now()
			err := requests[name]()
			recorders[i].Add(time.Since(began), err)
		}
	}}.Run(t.Context())
	for i, name := range names {
		wantNoFailures(t, name, &recorders[i])
	}
	peak := n.PeakMemory()
	t.Logf("peak resident memory: %d MiB", peak>>20)
	if peak > overloadMemory*5/4 {
		t.Errorf("peak resident memory = %d MiB, want at most 1.25 times %d", peak>>20, overloadMemory>>20)
	}
}

func (n overloaded) startWithTenants(t *testing.T) {
	page := make([]byte, 4<<20)
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "max-age=5")
		if r.URL.Path != "/small" {
			_, _ = w.Write(page) // fails only if the proxy is gone
		}
	}))
	t.Cleanup(origin.Close)
	tokens, lines := filepath.Join(t.TempDir(), "tokens"), ""
	for name, scope := range map[string]string{"ops": "admin", "hog": "write:hog", "shop": "write:shop"} {
		lines += fmt.Sprintf("%s %x %s\n", name, sha256.Sum256([]byte(name)), scope)
	}
	if err := os.WriteFile(tokens, []byte(lines), 0o600); err != nil {
		t.Fatal(err)
	}
	flags, settings := []string{"--memory", fmt.Sprint(overloadMemory), "--api-tokens", tokens}, ""
	if n.hasRedis {
		flags = append(flags, "--redis", n.Redis)
	}
	if n.hasProxy {
		flags = append(flags, "--origin", origin.URL)
		settings = fmt.Sprintf(`"origin.url":%q`, origin.URL)
	}
	n.startOn(testcluster.SQLite(t), flags...)
	n.WaitReady()
	for _, name := range []string{"hog", "shop"} {
		send(t, http.MethodPut, "http://"+n.Admin+"/v1/tenants/"+name,
			fmt.Sprintf(`{"hosts":["%s.example"],"settings":{%s}}`, name, settings),
			[]int{http.StatusOK, http.StatusCreated}, "Authorization: Bearer ops")
	}
}

// fillCache writes the large values of the tenant hog.
func (n overloaded) fillCache(t *testing.T) {
	value := strings.Repeat("x", 1e6)
	if !n.hasRedis {
		for i := range hostileKeys {
			send(t, http.MethodPut, fmt.Sprintf("http://%s/v1/documents/%d", n.Admin, i), value,
				[]int{http.StatusCreated}, "Authorization: Bearer hog", "Klatch-Tenant: hog")
		}
		return
	}
	hog := n.redisClient("hog")
	for i := range hostileKeys {
		if err := hog("+OK\r\n", "SET", fmt.Sprint(i), value); err != nil {
			t.Fatal(err)
		}
	}
}

// awaitUpgrade, as a part of a request, waits for the end of a WebSocket handshake.
const awaitUpgrade = "101"

// attack is a group of hostile clients.
type attack struct {
	clients int
	address string
	reads   bool                 // the clients read the responses
	request func(i int) []string // returns the parts of a request for the key i
}

func (n overloaded) attacks() []attack {
	const head = " HTTP/1.1\r\nHost: hog.example\r\nAuthorization: Bearer hog\r\nKlatch-Tenant: hog\r\n"
	const allocate = "local s,t=('x'):rep(4000),{} for i=1,1e5 do t[i]={s:byte(1,-1)} end"
	value := strings.Repeat("x", 1e6)
	login, keys := redisCommand("AUTH", "hog", "hog"), []string{}
	for i := range hostileKeys {
		keys = append(keys, fmt.Sprint(i))
	}
	set := func(i int) []string {
		return []string{login, fmt.Sprintf("*3\r\n$3\r\nSET\r\n$3\r\n%03d\r\n$1000000\r\n", i), value, "\r\n"}
	}
	command := func(args ...string) func(int) []string {
		request := []string{login, redisCommand(args...)}
		return func(int) []string { return request }
	}
	// repeated pipelines enough requests to fill the socket buffers.
	repeated := func(format string) func(int) []string {
		return func(i int) []string { return []string{strings.Repeat(fmt.Sprintf(format, i), 10)} }
	}
	put := func(body string) func(int) []string {
		return func(i int) []string {
			return []string{fmt.Sprintf("PUT /v1/documents/%d%sContent-Length: 1000000\r\n\r\n", i, head), body}
		}
	}
	post := func(path, body string) func(int) []string {
		request := fmt.Sprintf("POST %s%sContent-Length: %d\r\n\r\n%s", path, head, len(body), body)
		return func(int) []string { return []string{request} }
	}
	// messages sends count requests on a WebSocket. The frames have a masking key of zero.
	messages := func(count int, method, path, body string) func(int) []string {
		parts := []string{"GET /v1/socket" + head + "Connection: Upgrade\r\nUpgrade: websocket\r\n" +
			"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n" +
			"Sec-WebSocket-Protocol: klatch.v1\r\n\r\n", awaitUpgrade}
		for i := range count {
			line := fmt.Sprintf(`{"id":%d,"method":%q,"path":%q}`+"\n", i+1, method, path)
			size := big.NewInt(int64(len(line) + len(body))).FillBytes(make([]byte, 8))
			parts = append(parts, "\x82\xff"+string(size)+"\x00\x00\x00\x00"+line, body)
		}
		return func(int) []string { return parts }
	}
	fields := make([]string, 800_000)
	for i := range fields {
		fields[i] = fmt.Sprint(i)
	}
	return []attack{
		{600, n.Redis, true, set},
		{50, n.Redis, false, func(i int) []string { return set(i)[:3] }},
		{20, n.Redis, false, func(i int) []string {
			return append([]string{login, "MULTI\r\n"}, slices.Repeat(set(i)[1:], 30)...)
		}},
		{20, n.Redis, false, command(append([]string{"MGET"}, keys[:120]...)...)},
		{20, n.Redis, true, command(append([]string{"EXISTS"}, keys...)...)},
		{100, n.Redis, false, repeated(login + "GET %d\r\n")},
		{100, n.API, true, put(value)},
		{100, n.API, false, put(value[1:])},
		{100, n.API, false, repeated("GET /v1/documents/%d" + head + "\r\n")},
		{100, n.Admin, false, put(value[1:])},
		{10, n.API, true, messages(10, "PUT", "/v1/documents/large", value)},
		{10, n.API, true, messages(200, "PUT", "/v1/documents/small", value[:60_000])},
		{10, n.API, false, messages(1100, "GET", "/v1/documents/large", "")},
		{20, n.API, false, messages(1100, "GET", "/v1/documents/small", "")},
		{20, n.Redis, true, command("EVAL", allocate, "0")},
		{10, n.Redis, true, command("EVAL", "while true do end", "0")},
		{5, n.Redis, true, command(append([]string{"HSET", "hash"}, fields...)...)},
		{10, n.Redis, true, command("KEYS", "*")},
		{200, n.Redis, true, func(i int) []string {
			return []string{login, strings.Repeat(redisCommand("INCR", fmt.Sprint("counter", i)), 1000)}
		}},
		{20, n.API, true, post("/v1/sessions", `{"attributes":{"a":[`+strings.Repeat("{},", 300_000)+`{}]}}`)},
		{100, n.API, true, func(i int) []string {
			return slices.Repeat(post("/v1/sessions", `{"attributes":{"a":1}}`)(i), 100)
		}},
		{20, n.Proxy, true, repeated("POST /small?%d" + head + "\r\n")},
		{200, n.Gossip, false, func(int) []string { return nil }},
		{20, n.Gossip, false, func(int) []string { return []string{value} }},
		{20, n.App, true, repeated("POST /app?attributes=80&size=100%03d" + head + "\r\n")},
		{20, n.Proxy, true, func(i int) []string { return []string{fmt.Sprintf("GET /%d%s\r\n", i, head)} }},
		{100, n.Proxy, false, repeated("GET /%d" + head + "\r\n")},
	}
}

// send sends a request on a new connection, which it keeps for ten seconds on average.
func (a attack) send(t *testing.T) {
	round, cancel := context.WithTimeout(t.Context(), rand.N(20*time.Second))
	defer cancel()
	if conn, err := new(net.Dialer).DialContext(round, "tcp", a.address); err == nil {
		context.AfterFunc(round, func() { conn.Close() })
		for _, part := range a.request(rand.N(hostileKeys)) {
			if part == awaitUpgrade {
				line, err := bufio.NewReader(conn).ReadString('\n')
				if err == nil && !strings.Contains(line, awaitUpgrade) {
					t.Errorf("the upgrade got %q, want 101", line)
				}
				continue
			}
			_, _ = io.WriteString(conn, part) // the node may hang up
		}
		if a.reads {
			_, _ = io.Copy(io.Discard, conn) // until the round ends
		}
	}
	<-round.Done()
}

// wellBehaved returns the requests of the tenant shop, by name.
func (n overloaded) wellBehaved() map[string]func() error {
	client := &http.Client{Timeout: maxWait}
	send := func(method, url, body string) func() error {
		return func() error {
			r, err := http.NewRequest(method, url, strings.NewReader(body))
			if err != nil {
				return err
			}
			r.Header.Set("Klatch-Client", "test")
			r.Host = "shop.example"
			r.Header.Set("Authorization", "Bearer shop")
			response, err := client.Do(r)
			if err != nil {
				return err
			}
			defer response.Body.Close()
			text, err := io.ReadAll(response.Body)
			if response.StatusCode >= http.StatusMultipleChoices {
				return fmt.Errorf("%s: %s", response.Status, text)
			}
			return err
		}
	}
	large := strings.Repeat("x", 200<<10)
	requests := map[string]func() error{
		"create a session":       send(http.MethodPost, "http://"+n.API+"/v1/sessions", `{"attributes":{"a":1}}`),
		"put a 200 KiB document": send(http.MethodPut, "http://"+n.API+"/v1/documents/a", large),
	}
	if n.hasProxy {
		requests["get a page"] = send(http.MethodGet, "http://"+n.Proxy+"/small", "")
	}
	if n.hasRedis {
		redis := n.redisClient("shop")
		requests["get a Redis key"] = func() error { return redis("$-1\r\n", "GET", "none") }
		requests["set a 200 KiB Redis key"] = func() error { return redis("+OK\r\n", "SET", "large", large) }
	}
	return requests
}

// redisClient connects as a tenant, and returns a function that sends a command and checks its one-line reply.
func (n overloaded) redisClient(tenant string) func(want string, args ...string) error {
	conn, err := net.Dial("tcp", n.Redis)
	if err != nil {
		n.t.Fatal(err)
	}
	n.t.Cleanup(func() { conn.Close() })
	replies := bufio.NewReader(conn)
	do := func(want string, args ...string) error {
		_ = conn.SetDeadline(time.Now().Add(maxWait))
		_, _ = io.WriteString(conn, redisCommand(args...)) // a failure shows in the read
		if got, err := replies.ReadString('\n'); got != want {
			return fmt.Errorf("%s = %q, %v, want %q", args[0], got, err, want)
		}
		return nil
	}
	if err := do("+OK\r\n", "AUTH", tenant, tenant); err != nil {
		n.t.Fatal(err)
	}
	return do
}

func redisCommand(args ...string) string {
	text := fmt.Appendf(nil, "*%d\r\n", len(args))
	for _, a := range args {
		text = fmt.Appendf(text, "$%d\r\n%s\r\n", len(a), a)
	}
	return string(text)
}
