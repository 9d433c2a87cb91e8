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
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"klatch"
	"klatch/session"
)

// Open starts a node in the program. In a handler, session.From returns the session of the visitor.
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

// counter serves the same page as examples/counter, with the sessions of node.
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

func TestTheZeroConfigKeepsSessionsOverARestart(t *testing.T) {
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
		t.Errorf("version control ignores %q, %v", ignored, err)
	}
}

func TestTwoProgramsInOneDirectoryShareTheirSessions(t *testing.T) {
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

func TestNodesOfSeveralProgramsAreOneCluster(t *testing.T) {
	t.Chdir(t.TempDir())
	first := open(t, klatch.Config{Gossip: "127.0.0.1:0"})
	second := open(t, klatch.Config{Join: []string{klatch.GossipAddress(first)}})
	for deadline := time.Now().Add(30 * time.Second); !first.Ready() || !second.Ready(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("a node does not get ready")
		}
	}
	browser := newBrowser(t)
	expect(t, browser, counter(t, first), "1")
	expect(t, browser, counter(t, second), "2")
}

func TestWhatCannotWorkSaysWhatToDo(t *testing.T) {
	t.Chdir(t.TempDir())
	for want, config := range map[string]klatch.Config{
		"copy the file":   {Join: []string{"192.0.2.1:7946"}},
		"a-z":             {Name: "My Program"},
		"\n  Idle":        {Name: "My Program", Idle: 1}, // the error names both wrong fields
		"Join \"bar:x\"":  {Join: []string{"bar:x"}},
		"session.max-byt": {Settings: map[string]string{"session.max-byt": "4MiB"}},
		"sqlite:":         {Store: "redis://localhost"},
		"store/couchbase": {Store: "couchbase://app:hunter2@db1,db2/shop"}, // the error names the missing import
	} {
		node, err := klatch.Open(config)
		if err == nil {
			t.Errorf("%+v works", config)
			_ = node.Close()
		} else if !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%v does not say %q", err, want)
		}
	}
}

func TestCloseLetsRunningRequestsFinish(t *testing.T) {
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
		t.Errorf("a request that ran during Close got %s", got)
	}
}

func TestTheLogSaysWhyAHandlersChangesWereRefused(t *testing.T) {
	t.Chdir(t.TempDir())
	var text bytes.Buffer
	node := open(t, klatch.Config{Logger: slog.New(slog.NewTextHandler(&text, nil))})
	answer := httptest.NewRecorder()
	node.Middleware(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		_ = session.From(r).Set("big", strings.Repeat("x", 2<<20))
	})).ServeHTTP(answer, httptest.NewRequest(http.MethodGet, "/upload", nil))
	if log := text.String(); answer.Code != http.StatusRequestEntityTooLarge || !strings.Contains(log, "path=/upload") {
		t.Errorf("got %d and this log:\n%s", answer.Code, log)
	}
}

func TestAProgramHasAllSettingsOfANode(t *testing.T) {
	t.Chdir(t.TempDir())
	node := open(t, klatch.Config{Settings: map[string]string{"cookie.name": "shop"}})
	response, err := http.Get(counter(t, node))
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	if cookie := response.Header.Get("Set-Cookie"); !strings.HasPrefix(cookie, "shop=") {
		t.Errorf("the cookie is %q", cookie)
	}
}

func TestTheLogGoesToTheProgramsOwn(t *testing.T) {
	var text bytes.Buffer
	store := "sqlite:" + filepath.Join(t.TempDir(), "k.db")
	node, err := klatch.Open(klatch.Config{Store: store, Logger: slog.New(slog.NewTextHandler(&text, nil))})
	if err != nil {
		t.Fatal(err)
	}
	if err := node.Close(); err != nil {
		t.Error(err)
	}
	if log := text.String(); !strings.Contains(log, `level=INFO msg="klatch: serving"`) || !strings.Contains(log, "store=") {
		t.Errorf("the log is:\n%s", log)
	}
}
