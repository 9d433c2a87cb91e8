package klatch_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"klatch"
	"klatch/session"
)

// This example embeds a node and counts visits in the session, which handlers access with session.From.
func ExampleOpen() {
	node, err := klatch.Open(klatch.Config{Store: "memory:"})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer node.Close()

	site := node.Middleware(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, "visit %d\n", session.From(r).Add("visits", 1))
	})) // pass site to http.ListenAndServe

	answer := httptest.NewRecorder()
	site.ServeHTTP(answer, httptest.NewRequest(http.MethodGet, "/", nil))
	fmt.Print(answer.Body)
	// Output: visit 1
}

func open(t testing.TB, config klatch.Config) *klatch.Node {
	t.Helper()
	node, err := klatch.Open(config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := node.Close(); err != nil {
			t.Error(err)
		}
	})
	return node
}

// counter serves the page of examples/counter from node.
func counter(t *testing.T, node *klatch.Node) (url string) {
	t.Helper()
	server := httptest.NewServer(node.Middleware(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, session.From(r).Add("visits", 1))
	})))
	t.Cleanup(server.Close)
	return server.URL
}

func newBrowser(t *testing.T) *http.Client {
	t.Helper()
	jar, err := cookiejar.New(nil)
	if err != nil {
		t.Fatal(err)
	}
	return &http.Client{Jar: jar}
}

func expect(t *testing.T, browser *http.Client, url, want string) {
	t.Helper()
	response, err := browser.Get(url)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	if body, err := io.ReadAll(response.Body); string(body) != want || err != nil {
		t.Errorf("got %q, %v, want %q", body, err, want)
	}
}

func TestZeroConfigPersistsSessions(t *testing.T) {
	t.Chdir(t.TempDir())
	browser := newBrowser(t)
	for _, want := range []string{"1", "2"} {
		node, err := klatch.Open(klatch.Config{})
		if err != nil {
			t.Fatal(err)
		}
		expect(t, browser, counter(t, node), want)
		if err := node.Close(); err != nil {
			t.Error(err)
		}
	}
	if ignored, err := os.ReadFile("klatch-data/.gitignore"); string(ignored) != "*\n" {
		t.Errorf(".gitignore = %q, %v, want it to ignore everything", ignored, err)
	}
}

func TestOpenSharesSessionsWithinDirectory(t *testing.T) {
	t.Chdir(t.TempDir())
	first, second := counter(t, open(t, klatch.Config{})), counter(t, open(t, klatch.Config{}))
	browser := newBrowser(t)
	for i := range 10 {
		expect(t, browser, []string{first, second}[i%2], fmt.Sprint(i+1))
	}
}

func TestShortLivedProgramRevokesSessionsOfARunningOne(t *testing.T) {
	t.Chdir(t.TempDir())
	ctx, server := t.Context(), open(t, klatch.Config{})
	var price atomic.Int64
	prices := func(node *klatch.Node) *klatch.Cache[string, int64] {
		load := func(context.Context, string) (int64, error) { return price.Load(), nil }
		return klatch.NewCache(node, "prices", load, klatch.CacheOptions[string, int64]{})
	}
	cache := prices(server)
	login, _, err := server.Sessions().Create(ctx, session.Draft{User: "alice"})
	if _, loadErr := cache.Get(ctx, "tea"); err != nil || loadErr != nil {
		t.Fatal(err, loadErr)
	}

	job := open(t, klatch.Config{})
	price.Store(2)
	if got, err := job.Sessions().RevokeAll(ctx, "alice"); err != nil || len(got) != 1 {
		t.Errorf("RevokeAll() = %v, %v, want the server as unconfirmed", got, err)
	}
	stale, ok := errors.AsType[*klatch.StaleError](prices(job).Invalidate(ctx, "tea"))
	if err := job.Close(); !ok || err != nil {
		t.Fatalf("got a StaleError: %v, want true; Close() = %v", ok, err)
	}
	for ; ; time.Sleep(10 * time.Millisecond) {
		late := time.Now().After(stale.Until)
		_, err := server.Sessions().Load(ctx, login.ID(), session.Options{})
		got, _ := cache.Get(ctx, "tea")
		if errors.Is(err, session.ErrNotFound) && got == 2 {
			return
		} else if late {
			t.Fatalf("after the staleness bound: Load() = %v and Get() = %d, want ErrNotFound and 2", err, got)
		}
	}
}

func TestOpenJoinsCluster(t *testing.T) {
	t.Chdir(t.TempDir())
	first := open(t, klatch.Config{Gossip: "127.0.0.1:0"})
	second := open(t, klatch.Config{Join: []string{klatch.GossipAddress(first)}})
	for deadline := time.Now().Add(30 * time.Second); !first.Ready() ||
		!second.Ready(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("timed out waiting for the nodes to become ready")
		}
	}
	browser := newBrowser(t)
	expect(t, browser, counter(t, first), "1")
	expect(t, browser, counter(t, second), "2")
}

func TestCloseWaitsForInFlightRequests(t *testing.T) {
	t.Chdir(t.TempDir())
	node := open(t, klatch.Config{})
	running, goOn := make(chan struct{}), make(chan struct{})
	server := httptest.NewServer(node.Middleware(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		close(running)
		<-goOn
		_ = session.From(r).Set("saved", true)
	})))
	t.Cleanup(server.Close)
	status := make(chan string, 1)
	go func() {
		response, err := http.Get(server.URL)
		if err != nil {
			status <- err.Error()
			return
		}
		defer response.Body.Close()
		status <- response.Status
	}()
	<-running
	time.AfterFunc(50*time.Millisecond, func() { close(goOn) })
	if err := node.Close(); err != nil {
		t.Error(err)
	}
	if got := <-status; got != "200 OK" {
		t.Errorf("status of a request in flight during Close = %s, want 200 OK", got)
	}
}

func TestMiddlewareLogsRejectedChanges(t *testing.T) {
	t.Chdir(t.TempDir())
	var text bytes.Buffer
	node := open(t, klatch.Config{Logger: slog.New(slog.NewTextHandler(&text, nil))})
	answer := httptest.NewRecorder()
	node.Middleware(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		_ = session.From(r).Set("big", strings.Repeat("x", 2<<20))
	})).ServeHTTP(answer, httptest.NewRequest(http.MethodGet, "/upload", nil))
	if log := text.String(); answer.Code != http.StatusRequestEntityTooLarge || !strings.Contains(log, "path=/upload") {
		t.Errorf("status = %d, want 413 and the path in the log:\n%s", answer.Code, log)
	}
}

func TestEventsReportUserSessions(t *testing.T) {
	node := open(t, klatch.Config{Store: "memory:"})
	if _, err := node.Events(t.Context(), "weather"); err == nil {
		t.Error("Events(weather) succeeded, want an error")
	}
	changes, err := node.Events(t.Context(), "principal:ann")
	if err != nil {
		t.Fatal(err)
	}
	url := serve(t, node.Middleware(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := session.From(r).Login(r.Context(), r.URL.Query().Get("user")); err != nil {
			t.Error(err)
		}
	})))
	expect(t, newBrowser(t), url+"?user=bob", "")
	expect(t, newBrowser(t), url+"?user=ann", "")
	for event := range changes {
		if event.User != "ann" || event.Session == "" || event.Cause != "created" {
			t.Errorf("event = %+v, want the creation of ann's session", event)
		}
		break
	}
}

func TestDrainKeepsServing(t *testing.T) {
	node := open(t, klatch.Config{Store: "memory:"})
	for deadline := time.Now().Add(30 * time.Second); !node.Ready(); time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("timed out waiting for the node to become ready")
		}
	}
	url := counter(t, node)
	node.Drain()
	if node.Ready() {
		t.Error("Ready() after Drain = true, want false")
	}
	expect(t, newBrowser(t), url, "1")
}
