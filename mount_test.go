package klatch_test

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"klatch"
	"klatch/server"
	"klatch/session"
)

func send(t *testing.T, method, url, body string, header ...string) (status int, answer string) {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	for i := 0; i < len(header); i += 2 {
		request.Header.Set(header[i], header[i+1])
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil {
		t.Fatal(err)
	}
	return response.StatusCode, string(text)
}

func serve(t *testing.T, handler http.Handler) (url string) {
	t.Helper()
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	return server.URL
}

func TestTheAPIRefusesStrangers(t *testing.T) {
	servers := server.New(server.Options{})
	node := open(t, klatch.Config{Store: "memory:", Servers: servers})
	knowsToken := func(r *http.Request) bool { return r.Header.Get("Authorization") == "Bearer hunter2" }
	asked, closed := serve(t, servers.API(knowsToken)), serve(t, servers.API(nil))
	for _, path := range []string{"/v1/documents/prices", "/v1/sessions/x", "/v1/events?topic=tenant", "/v1/tenants", "/metrics", "/"} {
		for _, url := range []string{asked, closed} {
			if status, answer := send(t, http.MethodGet, url+path, ""); status != http.StatusForbidden {
				t.Errorf("%s: %d %s", path, status, answer)
			}
		}
	}
	const token = "Bearer hunter2"
	if status, answer := send(t, http.MethodPut, asked+"/v1/documents/prices", "tea 3", "Authorization", token); status != http.StatusCreated {
		t.Errorf("%d %s", status, answer)
	}
	if status, _ := send(t, http.MethodGet, asked+"/v1/tenants", "", "Authorization", token); status != http.StatusNotFound {
		t.Errorf("a program that may use the API is served the operators' part: %d", status)
	}
	found, err := node.Documents().Get(t.Context(), "prices")
	if err != nil || string(found.Body) != "tea 3" {
		t.Errorf("%+v, %v", found, err)
	}
}

func TestOpenNamesTheImportForAServer(t *testing.T) {
	for _, config := range []klatch.Config{
		{Settings: map[string]string{"admin": "127.0.0.1:0"}},
		{Settings: map[string]string{"redis": "127.0.0.1:0"}},
		{Settings: map[string]string{"changes.feed": "http://127.0.0.1:1/shop"}},
		{Origin: "http://127.0.0.1:1"},
	} {
		config.Store = "memory:"
		_, err := klatch.Open(config)
		if want := `import "klatch/server"`; err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Open(%+v) = %v, want an error with %s", config, err, want)
		}
	}
}

func openProxy(t *testing.T, origin string) http.Handler {
	t.Helper()
	servers := server.New(server.Options{})
	open(t, klatch.Config{Store: "memory:", Origin: origin, Servers: servers})
	return servers.Proxy()
}

func TestTheProxyKeepsWhatItsOriginAllows(t *testing.T) {
	fetches := 0
	origin := serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fetches++
		w.Header().Set("Cache-Control", "max-age=60")
		fmt.Fprint(w, "page ", r.URL.Path)
	}))
	url := serve(t, openProxy(t, origin))
	for range 3 {
		if status, answer := send(t, http.MethodGet, url+"/a", ""); status != http.StatusOK || answer != "page /a" {
			t.Fatalf("%d %s", status, answer)
		}
	}
	if fetches != 1 {
		t.Errorf("%d requests to the origin", fetches)
	}
	if status, _ := send(t, "PURGE", url+"/a", ""); status < 400 {
		t.Errorf("a stranger may purge: %d", status)
	}
	without := serve(t, openProxy(t, ""))
	if status, answer := send(t, http.MethodGet, without+"/a", ""); status != http.StatusBadGateway || !strings.Contains(answer, "Origin") {
		t.Errorf("without an origin: %d %s", status, answer)
	}
}

func TestDocumentsLoseNoChange(t *testing.T) {
	documents := open(t, klatch.Config{Store: "memory:"}).Documents()
	var writers sync.WaitGroup
	for range 20 {
		writers.Go(func() {
			if err := documents.Update(t.Context(), "list", func(d *klatch.Document) error {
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
		t.Fatalf("%+v, %v", read, err)
	}
	old := *read
	read.Expires = time.Now().Add(time.Hour)
	if err := documents.Put(t.Context(), "list", read); err != nil {
		t.Error(err)
	}
	if err := documents.Put(t.Context(), "list", &old); !errors.Is(err, klatch.ErrConflict) {
		t.Errorf("writing over a newer version: %v", err)
	}
	if err := documents.Put(t.Context(), "list", &klatch.Document{}); !errors.Is(err, klatch.ErrConflict) {
		t.Errorf("a new document over another: %v", err)
	}
	for range 2 {
		if err := documents.Delete(t.Context(), "list"); err != nil {
			t.Error(err)
		}
	}
	if _, err := documents.Get(t.Context(), "list"); !errors.Is(err, klatch.ErrNotFound) {
		t.Errorf("after the end: %v", err)
	}
}

func TestEventsTellOfAUsersSessions(t *testing.T) {
	node := open(t, klatch.Config{Store: "memory:"})
	if _, err := node.Events(t.Context(), "weather"); err == nil {
		t.Error("an unknown topic is accepted")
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
			t.Errorf("%+v", event)
		}
		break
	}
}

func TestADrainingNodeServesOn(t *testing.T) {
	node := open(t, klatch.Config{Store: "memory:"})
	for deadline := time.Now().Add(30 * time.Second); !node.Ready(); time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("the node does not get ready")
		}
	}
	url := counter(t, node)
	node.Drain()
	if node.Ready() {
		t.Error("ready")
	}
	expect(t, newBrowser(t), url, "1")
}

func TestTransactionsOfDocumentsKeepTheirSum(t *testing.T) {
	documents := open(t, klatch.Config{Store: "memory:"}).Documents()
	ids := []string{"a", "b", "c"}
	for _, id := range ids {
		if err := documents.Put(t.Context(), id, &klatch.Document{Body: make([]byte, 20)}); err != nil {
			t.Fatal(err)
		}
	}
	var writers sync.WaitGroup
	for i := range 30 {
		writers.Go(func() {
			err := documents.Transact(t.Context(), func(tx *klatch.Tx) error {
				from, err := tx.Get(ids[i%3])
				if err != nil {
					return err
				}
				to, err := tx.Get(ids[(i+1)%3])
				if err != nil {
					return err
				}
				tx.Put(ids[i%3], &klatch.Document{Body: from.Body[1:]})
				tx.Put(ids[(i+1)%3], &klatch.Document{Body: append(to.Body, 0)})
				return nil
			})
			if err != nil {
				t.Error(err)
			}
		})
	}
	writers.Wait()

	sum, refused := 0, errors.New("refused")
	count := func(tx *klatch.Tx) error {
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
	err := documents.Transact(t.Context(), func(tx *klatch.Tx) error {
		if none, err := tx.Get("none"); err != nil || none.Version != 0 {
			t.Errorf("a document that does not exist: %+v, %v", none, err)
		}
		tx.Delete("a")
		if deleted, err := tx.Get("a"); err != nil || deleted.Version != 0 {
			t.Errorf("a deleted document: %+v, %v", deleted, err)
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
	for id, want := range map[string]error{"a": klatch.ErrNotFound, "b": nil, "none": klatch.ErrNotFound} {
		if _, err := documents.Get(t.Context(), id); !errors.Is(err, want) {
			t.Errorf("%s: %v, want %v", id, err, want)
		}
	}
}

func TestAnOperationIsAppliedOnce(t *testing.T) {
	node := open(t, klatch.Config{Store: "memory:"})
	add := func(tx *klatch.Tx) error {
		doc, err := tx.Get("n")
		if err == nil {
			tx.Put("n", &klatch.Document{Body: append(doc.Body, 'x')})
		}
		return err
	}
	refused := errors.New("refused")
	if err := node.Once(t.Context(), "1", func(*klatch.Tx) error { return refused }); !errors.Is(err, refused) {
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
		t.Errorf("%s, %v, want xxx", doc.Body, err)
	}
}

func TestAnOperationIsAppliedOnceByAllNodes(t *testing.T) {
	store := "sqlite:" + filepath.Join(t.TempDir(), "klatch.db")
	nodes := []*klatch.Node{open(t, klatch.Config{Store: store}), open(t, klatch.Config{Store: store})}
	add := func(tx *klatch.Tx) error {
		count, err := tx.Get("count")
		if err != nil {
			return err
		}
		tx.Put("count", &klatch.Document{Body: append(count.Body, 'x')})
		return nil
	}
	refused := errors.New("refused")
	if err := nodes[0].Once(t.Context(), "op", func(tx *klatch.Tx) error { return errors.Join(add(tx), refused) }); !errors.Is(err, refused) {
		t.Errorf("%v, want the error of the change", err)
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
	notCalled := func(*klatch.Tx) error { t.Error("the operation runs again"); return nil }
	if err := nodes[1].Once(t.Context(), "op", notCalled); err != nil {
		t.Error(err)
	}
	var count []byte
	err := nodes[0].Documents().Transact(t.Context(), func(tx *klatch.Tx) error {
		newest, err := tx.Get("count")
		count = newest.Body
		return err
	})
	if err != nil || string(count) != "x" {
		t.Errorf("%s, %v: the operation was not applied once", count, err)
	}
	for _, key := range []string{"", strings.Repeat("k", 1025)} {
		if err := nodes[0].Once(t.Context(), key, notCalled); err == nil {
			t.Errorf("a key of %d bytes is allowed", len(key))
		}
	}
}
