package klatch_test

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	. "klatch"
	"klatch/internal/testkit/nodetest"
	"klatch/session"
)

func TestZeroConfigPersistsSessions(t *testing.T) {
	t.Chdir(t.TempDir())
	browser := nodetest.NewBrowser(t)
	for _, want := range []string{"1", "2"} {
		node, err := Open(Config{})
		if err != nil {
			t.Fatal(err)
		}
		nodetest.Expect(t, browser, nodetest.Counter(t, node), want)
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
	first, second := nodetest.Counter(t, nodetest.Open(t, Config{})), nodetest.Counter(t, nodetest.Open(t, Config{}))
	browser := nodetest.NewBrowser(t)
	for i := range 10 {
		nodetest.Expect(t, browser, []string{first, second}[i%2], fmt.Sprint(i+1))
	}
}

func TestCloseWaitsForInFlightRequests(t *testing.T) {
	t.Chdir(t.TempDir())
	node := nodetest.Open(t, Config{})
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
	node := nodetest.Open(t, Config{Logger: slog.New(slog.NewTextHandler(&text, nil))})
	w := httptest.NewRecorder()
	node.Middleware(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		_ = session.From(r).Set("big", strings.Repeat("x", 5<<20))
	})).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/upload", nil))
	if log := text.String(); w.Code != http.StatusRequestEntityTooLarge || !strings.Contains(log, "path=/upload") {
		t.Errorf("status = %d, want 413 and the path in the log:\n%s", w.Code, log)
	}
}

func TestEventsReportUserSessions(t *testing.T) {
	node := nodetest.Open(t, Config{Store: "memory:"})
	if _, err := node.Events(t.Context(), "weather"); err == nil {
		t.Error("Events(weather) succeeded, want an error")
	}
	changes, err := node.Events(t.Context(), "user:ann")
	if err != nil {
		t.Fatal(err)
	}
	server := httptest.NewServer(node.Middleware(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := session.From(r).Login(r.Context(), r.URL.Query().Get("user")); err != nil {
			t.Error(err)
		}
	})))
	t.Cleanup(server.Close)
	url := server.URL
	nodetest.Expect(t, nodetest.NewBrowser(t), url+"?user=bob", "")
	nodetest.Expect(t, nodetest.NewBrowser(t), url+"?user=ann", "")
	for event := range changes {
		if event.User != "ann" || event.Session == "" || event.Cause != "created" {
			t.Errorf("event = %+v, want the creation of ann's session", event)
		}
		break
	}
}

func TestDrainKeepsServing(t *testing.T) {
	node := nodetest.Open(t, Config{Store: "memory:"})
	for deadline := time.Now().Add(30 * time.Second); !node.Ready(); time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("timed out waiting for the node to become ready")
		}
	}
	url := nodetest.Counter(t, node)
	node.Drain()
	if node.Ready() {
		t.Error("Ready() after Drain = true, want false")
	}
	for _, target := range []string{"/readyz", "/readyz?fallback"} {
		response := httptest.NewRecorder()
		node.ServeReady(response, httptest.NewRequest(http.MethodGet, target, nil))
		if response.Code != http.StatusServiceUnavailable {
			t.Errorf("GET %s after Drain = %d, want 503", target, response.Code)
		}
	}
	nodetest.Expect(t, nodetest.NewBrowser(t), url, "1")
}

func TestConfigAppliesSettings(t *testing.T) {
	t.Chdir(t.TempDir())
	node := nodetest.Open(t, Config{Settings: map[string]string{"cookie.name": "shop"}})
	response, err := http.Get(nodetest.Counter(t, node))
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	if cookie := response.Header.Get("Set-Cookie"); !strings.HasPrefix(cookie, "shop=") {
		t.Errorf("Set-Cookie = %q, want the name shop", cookie)
	}
}

func TestConfigLoggerReceivesLogs(t *testing.T) {
	var text bytes.Buffer
	store := "sqlite:" + filepath.Join(t.TempDir(), "k.db")
	node, err := Open(Config{Application: "default", Store: store, Logger: slog.New(slog.NewTextHandler(&text, nil))})
	if err != nil {
		t.Fatal(err)
	}
	if err := node.Close(); err != nil {
		t.Error(err)
	}
	if log := text.String(); !strings.Contains(log, `level=INFO msg="klatch: serving"`) ||
		!strings.Contains(log, "store=") {
		t.Errorf("want a serving line with the store in the log:\n%s", log)
	}
}

func TestDocumentsUpdateLosesNoWrites(t *testing.T) {
	documents := nodetest.Open(t, Config{Store: "memory:"}).Documents()
	var writers sync.WaitGroup
	for range 20 {
		writers.Go(func() {
			if err := documents.Update(t.Context(), "list", func(d *Document) error {
				d.Body = append(d.Body, 'x')
				return nil
			}); err != nil {
				t.Error(err)
			}
		})
	}
	writers.Wait()
	read, err := documents.Get(t.Context(), "list")
	if err != nil || len(read.Body) != 20 {
		t.Fatalf("Get() = %+v, %v, want 20 bytes", read, err)
	}
	old := *read
	read.Expires = time.Now().Add(time.Hour)
	if err := documents.Put(t.Context(), "list", read); err != nil {
		t.Error(err)
	}
	if err := documents.Put(t.Context(), "list", &old); !errors.Is(err, ErrConflict) {
		t.Errorf("Put(stale version) = %v, want ErrConflict", err)
	}
	if err := documents.Put(t.Context(), "list", &Document{}); !errors.Is(err, ErrConflict) {
		t.Errorf("Put(version 0) over an existing document = %v, want ErrConflict", err)
	}
	for range 2 {
		if err := documents.Delete(t.Context(), "list"); err != nil {
			t.Error(err)
		}
	}
	if _, err := documents.Get(t.Context(), "list"); !errors.Is(err, ErrNotFound) {
		t.Errorf("Get() after Delete = %v, want ErrNotFound", err)
	}
}

func TestDocumentsTransactIsAtomic(t *testing.T) {
	documents := nodetest.Open(t, Config{Store: "memory:"}).Documents()
	ids := []string{"a", "b", "c"}
	for _, id := range ids {
		if err := documents.Put(t.Context(), id, &Document{Body: make([]byte, 20)}); err != nil {
			t.Fatal(err)
		}
	}
	var writers sync.WaitGroup
	for i := range 30 {
		writers.Go(func() {
			err := documents.Transact(t.Context(), func(tx *Tx) error {
				from, err := tx.Get(ids[i%3])
				if err != nil {
					return err
				}
				to, err := tx.Get(ids[(i+1)%3])
				if err != nil {
					return err
				}
				tx.Put(ids[i%3], &Document{Body: from.Body[1:]})
				tx.Put(ids[(i+1)%3], &Document{Body: append(to.Body, 0)})
				return nil
			})
			if err != nil {
				t.Error(err)
			}
		})
	}
	writers.Wait()

	sum, refused := 0, errors.New("refused")
	count := func(tx *Tx) error {
		sum = 0
		for _, id := range ids {
			doc, err := tx.Get(id)
			if err != nil {
				return err
			}
			sum += len(doc.Body)
			tx.Delete(id)
		}
		return refused
	}
	if err := documents.Transact(t.Context(), count); !errors.Is(err, refused) || sum != 60 {
		t.Errorf("the sum is %d, want 60; %v", sum, err)
	}
	err := documents.Transact(t.Context(), func(tx *Tx) error {
		if none, err := tx.Get("none"); err != nil || none.Version != 0 {
			t.Errorf("Get(missing) = %+v, %v, want version 0", none, err)
		}
		tx.Delete("a")
		if deleted, err := tx.Get("a"); err != nil || deleted.Version != 0 {
			t.Errorf("Get(deleted) = %+v, %v, want version 0", deleted, err)
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
	for id, want := range map[string]error{"a": ErrNotFound, "b": nil, "none": ErrNotFound} {
		if _, err := documents.Get(t.Context(), id); !errors.Is(err, want) {
			t.Errorf("Get(%q) = %v, want %v", id, err, want)
		}
	}
}

func TestOnceIsIdempotent(t *testing.T) {
	node := nodetest.Open(t, Config{Store: "memory:"})
	add := func(tx *Tx) error {
		doc, err := tx.Get("n")
		if err == nil {
			tx.Put("n", &Document{Body: append(doc.Body, 'x')})
		}
		return err
	}
	refused := errors.New("refused")
	if err := node.Once(t.Context(), "1", func(*Tx) error { return refused }); !errors.Is(err, refused) {
		t.Error(err)
	}
	var clients sync.WaitGroup
	for i := range 12 {
		clients.Go(func() {
			if err := node.Once(t.Context(), strconv.Itoa(i%3), add); err != nil {
				t.Error(err)
			}
		})
	}
	clients.Wait()
	if doc, err := node.Documents().Get(t.Context(), "n"); err != nil || string(doc.Body) != "xxx" {
		t.Errorf("Get() = %s, %v, want xxx", doc.Body, err)
	}
}

func TestOnceIsIdempotentAcrossNodes(t *testing.T) {
	store := "sqlite:" + filepath.Join(t.TempDir(), "klatch.db")
	nodes := []*Node{nodetest.Open(t, Config{Store: store}), nodetest.Open(t, Config{Store: store})}
	add := func(tx *Tx) error {
		count, err := tx.Get("count")
		if err != nil {
			return err
		}
		tx.Put("count", &Document{Body: append(count.Body, 'x')})
		return nil
	}
	refused := errors.New("refused")
	if err := nodes[0].Once(t.Context(), "op", func(tx *Tx) error {
		return errors.Join(add(tx), refused)
	}); !errors.Is(err, refused) {
		t.Errorf("Once() = %v, want the error of the change", err)
	}
	var callers sync.WaitGroup
	for i := range 20 {
		callers.Go(func() {
			if err := nodes[i%2].Once(t.Context(), "op", add); err != nil {
				t.Error(err)
			}
		})
	}
	callers.Wait()
	notCalled := func(*Tx) error { t.Error("change was called, want no call"); return nil }
	if err := nodes[1].Once(t.Context(), "op", notCalled); err != nil {
		t.Error(err)
	}
	var count []byte
	err := nodes[0].Documents().Transact(t.Context(), func(tx *Tx) error {
		newest, err := tx.Get("count")
		count = newest.Body
		return err
	})
	if err != nil || string(count) != "x" {
		t.Errorf("count = %s, %v, want x", count, err)
	}
	for _, key := range []string{"", strings.Repeat("k", 1025)} {
		if err := nodes[0].Once(t.Context(), key, notCalled); err == nil {
			t.Errorf("Once() with a key of %d bytes succeeded, want an error", len(key))
		}
	}
}

func writeFlag(t testing.TB, node *Node, value int) {
	t.Helper()
	err := node.Documents().Update(t.Context(), "flag", func(d *Document) error {
		d.Body = strconv.AppendInt(nil, int64(value), 10)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

func readFlag(t testing.TB, all []*Node, want int) {
	t.Helper()
	for _, node := range all {
		if d, err := node.Documents().GetLatest(t.Context(), "flag"); err != nil ||
			string(d.Body) != strconv.Itoa(want) {
			t.Fatalf("GetLatest() = %+v, %v, want %d", d, err, want)
		}
	}
}

func TestGetLatestSeesWritesOnEveryNode(t *testing.T) {
	t.Parallel()
	all := nodetest.Nodes(t, 3)
	for i := range 9 {
		writeFlag(t, all[i%len(all)], i)
		readFlag(t, all, i)
	}
}

func TestOpenExplainsInvalidConfig(t *testing.T) {
	t.Chdir(t.TempDir())
	for want, config := range map[string]Config{
		"copy the file":   {Join: []string{"192.0.2.1:7946"}},
		"a-z":             {Name: "My Program"},
		"\n  Idle":        {Name: "My Program", Idle: 1}, // the error lists both invalid fields
		"Join \"bar:x\"":  {Join: []string{"bar:x"}},
		"session.max-byt": {Settings: map[string]string{"session.max-byt": "4MiB"}},
		"sqlite:":         {Store: "redis://localhost"},
		"store/couchbase": {Store: "couchbase://app:hunter2@db1,db2/shop"}, // the error names the missing import
	} {
		node, err := Open(config)
		if err == nil {
			t.Errorf("Open(%+v) succeeded, want an error", config)
			_ = node.Close()
		} else if !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("Open() = %v, want an error with %q and no password", err, want)
		}
	}
}
