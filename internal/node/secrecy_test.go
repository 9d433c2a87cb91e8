package node

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"klatch/internal/secret"
	"klatch/internal/sessiondb"
	"klatch/internal/testkit"
	"klatch/proto"
	"klatch/store"
)

// evidence collects everything visible to anyone but the session's browser, grouped by source, such as logs or gossip.
type evidence struct {
	mu  sync.Mutex
	all map[string]*bytes.Buffer
}

func (e *evidence) add(where string, text []byte) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.all[where] == nil {
		e.all[where] = &bytes.Buffer{}
	}
	e.all[where].Write(text)
	e.all[where].WriteByte('\n')
}

// in returns a writer that appends to the named source.
func (e *evidence) in(where string) io.Writer { return place{e, where} }

type place struct {
	*evidence
	where string
}

func (p place) Write(text []byte) (int, error) {
	p.add(p.where, text)
	return len(text), nil
}

// suspect plays a browser and the application server that calls klatch for it. It collects the secrets that klatch
// issues and adds the rest of each response to the evidence.
type suspect struct {
	t        *testing.T
	evidence *evidence
	secrets  map[sessiondb.Secret]bool
	cookie   string // the latest cookie
}

func (s *suspect) send(n *Node, listener, method, path, body string, headers ...string) reply {
	s.t.Helper()
	got := n.send(s.t, listener, "localhost", method, path, body, headers...)
	for _, name := range []string{"Set-Cookie", "Klatch-Set-Cookie"} {
		for _, line := range got.header.Values(name) {
			cookie, err := http.ParseSetCookie(line)
			if err != nil {
				s.t.Fatal(err)
			}
			if token, ok := sessiondb.ParseToken(cookie.Value); ok {
				s.secrets[token.Secret], s.cookie = true, cookie.Value
			}
		}
		got.header.Del(name)
	}
	shown := got.text
	if method == http.MethodPost && path == "/v1/sessions" {
		var made struct{ Secret sessiondb.Secret }
		if err := json.Unmarshal([]byte(got.text), &made); err != nil || !s.secrets[made.Secret] {
			s.t.Fatalf("%v: %s", err, got.text)
		}
		shown = strings.Replace(got.text, string(made.Secret), "", 1)
	}
	var header bytes.Buffer
	if err := got.header.Write(&header); err != nil {
		s.t.Fatal(err)
	}
	s.evidence.add("answers", append(header.Bytes(), shown...))
	return got
}

// expect is like send but sends the current cookie, both as a server and as a browser would, and asserts the status.
func (s *suspect) expect(status int, n *Node, listener, method, path, body string, headers ...string) reply {
	s.t.Helper()
	got := s.send(n, listener, method, path, body, append([]string{
		"Klatch-Session: " + s.cookie, "Cookie: klatch=" + s.cookie,
	}, headers...)...)
	if got.status != status {
		s.t.Errorf("%s %s: status %d, want %d: %s", method, path, got.status, status, got.text)
	}
	return got
}

// follow records an event stream until the test ends.
func (s *suspect) follow(n *Node, topics string) {
	request, err := http.NewRequestWithContext(s.t.Context(), http.MethodGet,
		"http://"+n.Address("http")+"/v1/events?"+topics, nil)
	if err != nil {
		s.t.Fatal(err)
	}
	request.Header.Set("Klatch-Client", "test")
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		s.t.Fatal(err)
	}
	go func() {
		defer response.Body.Close()
		_, _ = io.Copy(s.evidence.in("events"), response.Body) // the stream ends when the node stops
	}()
}

// This test exercises every session feature, including failing requests, and then searches everything visible to third
// parties for secrets.
func TestOnlyTheCookieAuthenticates(t *testing.T) {
	found := &evidence{all: map[string]*bytes.Buffer{}}
	dir := t.TempDir()
	a, b, listener := startTapped(t, dir, found)
	s := &suspect{t: t, evidence: found, secrets: map[sessiondb.Secret]bool{}}
	s.follow(a, "topic=tenant")
	s.follow(b, "topic=user:ann")

	var made struct{ ID, Version string }
	if err := json.Unmarshal([]byte(s.send(a, "http", "POST", "/v1/sessions",
		`{"attributes":{"n":1},"user":"ann","label":"phone"}`).text), &made); err != nil {
		t.Fatal(err)
	}
	byID := "/v1/sessions/" + made.ID
	s.follow(b, "topic=session:"+made.ID)
	s.expect(200, b, "http", "GET", byID, "")
	s.expect(200, b, "http", "PATCH", byID, `{"n":2}`)
	s.expect(200, a, "http", "PATCH", "/v1/session", `{"n":3}`)
	s.expect(200, b, "http", "PUT", "/v1/session", `{"n":4}`)
	s.expect(412, b, "http", "PATCH", "/v1/session", `{"n":5}`, `If-Match: "`+made.Version+`"`)
	s.expect(400, b, "http", "PATCH", "/v1/session", `{"n":`)
	s.expect(400, b, "http", "GET", "/v1/session?secret", "")
	s.expect(400, b, "http", "GET", "/v1/session", "", "Klatch-After: "+s.cookie)
	s.expect(400, b, "http", "PATCH", "/v1/session", "{}", "Klatch-Lock: x")
	s.expect(404, b, "http", "GET", "/v1/session", "", "Klatch-Session: klatch="+s.cookie)
	s.expect(405, b, "http", "POST", "/v1/session", "")

	lease := s.expect(200, a, "http", "POST", "/v1/session/lock", `{"ttl":"1m"}`).header.Get("Klatch-Lock")
	s.expect(423, b, "http", "PATCH", "/v1/session?wait=0", `{"n":6}`)
	s.expect(423, b, "http", "POST", byID+"/lock", `{"wait":0}`)
	s.expect(200, b, "http", "PUT", "/v1/session/lock", "", "Klatch-Lock: "+lease)
	s.expect(204, b, "http", "DELETE", "/v1/session/lock", "", "Klatch-Lock: "+lease)

	before := s.cookie
	s.expect(200, b, "http", "POST", "/v1/session/rotate", `{"user":"ann","label":"phone"}`)
	for _, n := range []*Node{a, b} {
		s.expect(404, n, "http", "GET", byID, "")
		s.expect(409, n, "http", "PATCH", byID, `{"n":7}`)
		s.expect(409, n, "http", "POST", "/v1/session/rotate", "", "Klatch-Session: "+before)
		s.expect(200, n, "http", "GET", "/v1/users/ann/sessions", "")
	}
	s.expect(200, a, "app", "GET", "/app", "")
	s.expect(200, b, "app", "PUT", "/app?name=x&value=1", "")
	s.expect(201, b, "app", "POST", "/app", "") // replaces the previous session
	s.expect(200, a, "app", "DELETE", "/app", "")
	s.expect(404, a, "app", "PUT", "/app", "")
	s.expect(404, a, "http", "PATCH", "/v1/session", "{}")

	s.send(a, "http", "POST", "/v1/sessions", `{"user":"bob"}`)
	s.expect(204, b, "http", "DELETE", "/v1/users/bob/sessions", "")
	s.expect(404, a, "http", "GET", "/v1/session", "")
	s.send(a, "http", "POST", "/v1/sessions", `{}`)
	corrupt, _ := sessiondb.ParseToken(s.cookie)
	if _, err := a.storage.driver.Put(t.Context(), proto.NewKey("default", proto.KindSession, corrupt.Secret.ID()),
		[]byte("corrupt"), store.PutOptions{TTL: time.Hour}); err != nil {
		t.Fatal(err)
	}
	s.expect(500, a, "http", "GET", "/v1/session?consistency=latest", "")
	b.records.RaiseBarrier()                                    // b may have a replica of the intact record
	s.expect(404, b, "app", "GET", "/app", "")                  // the visitor can start a new session
	s.send(b, "http", "POST", "/v1/sessions", `{"user":"ann"}`) // this session lives until the test ends
	alive, _ := sessiondb.ParseToken(s.cookie)

	s.expect(200, a, "http", "POST", "/v1/purge", `{"all":true}`)
	for _, n := range []*Node{a, b} {
		s.expect(200, n, "admin", "GET", "/v1/cluster", "")
		found.add("metrics", []byte(n.send(t, "admin", "localhost", "GET", "/metrics", "").text))
	}
	if unread := listener.unread.Load(); unread > 0 {
		t.Errorf("%d messages of the gossip could not be decrypted", unread)
	}
	if _, err := a.sessions.Load(t.Context(), alive.Secret.ID(), sessiondb.LoadOptions{}); err != nil {
		t.Fatalf("Load(live session) = %v, want nil", err)
	}
	files, err := filepath.Glob(filepath.Join(dir, "klatch.db*"))
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		found.add("store", text)
	}
	for _, where := range []string{"events", "gossip"} { // both arrive shortly after the response
		found.await(t, where, alive.Secret.ID())
	}
	found.search(t, a, s.secrets, alive.Secret.ID())
}

// await waits until the evidence from the given source contains word.
func (e *evidence) await(t *testing.T, where, word string) {
	t.Helper()
	testkit.WaitFor(t, 10*time.Second, "the session in the "+where, func() bool {
		e.mu.Lock()
		defer e.mu.Unlock()
		return e.all[where] != nil && bytes.Contains(e.all[where].Bytes(), []byte(word))
	})
}

var word = regexp.MustCompile(`[A-Za-z0-9_-]{27,}`)

// search fails the test if the evidence contains a secret in any encoding, or any other usable credential.
func (e *evidence) search(t *testing.T, n *Node, secrets map[sessiondb.Secret]bool, id string) {
	t.Helper()
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, where := range []string{"answers", "events", "gossip", "logs", "metrics", "store"} {
		if e.all[where] == nil {
			t.Errorf("there are no %s", where)
			continue
		}
		text := e.all[where].Bytes()
		if where != "logs" && where != "metrics" && !bytes.Contains(text, []byte(id)) {
			t.Errorf("the %s do not even name the session", where)
		}
		for secret := range secrets {
			raw, err := base64.RawURLEncoding.DecodeString(string(secret))
			if err != nil {
				t.Fatal(err)
			}
			for _, form := range []string{
				string(secret), string(raw), hex.EncodeToString(raw), hex.EncodeToString([]byte(secret)),
			} {
				if bytes.Contains(text, []byte(form)) {
					t.Errorf("the %s show a secret", where)
				}
			}
		}
		tried := map[string]bool{}
		for _, run := range word.FindAll(text, -1) {
			for ; len(run) >= 27; run = run[1:] {
				tried[string(run[:27])] = true
			}
		}
		for text := range tried {
			if _, err := n.sessions.Load(t.Context(), sessiondb.Secret(text).ID(),
				sessiondb.LoadOptions{Passive: true}); err == nil {
				t.Errorf("the %s show %s, which logs in", where, text)
			}
		}
		t.Logf("%s: %d bytes, %d words tried", where, len(text), len(tried))
	}
}

// startTapped starts two nodes on one store, plus a wiretapped third member that receives all their notifications.
func startTapped(t *testing.T, dir string, found *evidence) (a, b *Node, listener *wiretap) {
	t.Helper()
	logger := zap.New(zapcore.NewCore(zapcore.NewJSONEncoder(zap.NewProductionEncoderConfig()),
		zapcore.AddSync(found.in("logs")), zap.DebugLevel))
	configure := func(name string, join ...string) Config {
		config := valid()
		config.Name, config.Join = name, join
		config.Store = "sqlite:" + filepath.Join(dir, "klatch.db") // the secret file is in the same directory
		return config
	}
	start := func(config Config) *Node {
		n, err := Start(t.Context(), config, NewServers(), "test", logger)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			http.DefaultClient.CloseIdleConnections()
			if err := n.Close(); err != nil {
				t.Error(err)
			}
		})
		return n
	}
	a = start(configure("a"))
	b = start(configure("b", a.cluster.Address()))
	config := configure("c", a.cluster.Address(), b.cluster.Address())
	listener = tap(t, secret.GossipKeys(a.secrets)[0], found)
	config.Transport = listener
	c := start(config)
	<-c.cluster.SeedsTried()
	for _, n := range []*Node{a, b} { // nodes only notify members that they know
		for deadline := time.Now().Add(10 * time.Second); ; time.Sleep(time.Millisecond) {
			if _, ok := n.cluster.Incarnation("c"); ok {
				break
			}
			if time.Now().After(deadline) {
				t.Fatalf("%s does not know the third node", n.Name())
			}
		}
	}
	return a, b, listener
}
