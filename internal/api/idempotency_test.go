package api

import (
	"bytes"
	"fmt"
	"maps"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/session"
	"klatch/store"
)

const opKey = `Idempotency-Key: "8e03978e-40d5-43e8-bc93-6894a57f9324"`

// newCluster returns nodes that share a store but exchange no invalidations.
func newCluster(t *testing.T, size int) []*rig {
	t.Helper()
	nodes := []*rig{newRig(t)}
	for i := 1; i < size; i++ {
		nodes = append(nodes, newRigOn(t, nodes[0].store, uint64(i+1)))
	}
	return nodes
}

// expectSame checks that two responses are identical, ignoring request-specific headers.
func expectSame(t *testing.T, first, again testResponse) {
	t.Helper()
	of := func(a testResponse) string {
		header := maps.Clone(a.header)
		for _, name := range []string{"Date", "Content-Length"} {
			header.Del(name)
		}
		access, _, _ := strings.Cut(header.Get(proofHeader), ".") // the rest identifies the request
		header.Set(proofHeader, access)
		return fmt.Sprint(a.status, header, a.text)
	}
	if of(first) != of(again) {
		t.Errorf("original and replayed responses differ:\n%s\n%s", of(first), of(again))
	}
}

func TestIdempotencyReplaysResponse(t *testing.T) {
	nodes := newCluster(t, 2)
	path, created := nodes[0].create(`{"attributes":{"n":1,"list":[]}}`)
	nodes[0].create(`{"user":"ann"}`)
	cookie := "Klatch-Session: " + strings.TrimPrefix(strings.Split(created.header.Get("Klatch-Set-Cookie"), ";")[0],
		"klatch=")
	version := func(path string) string {
		return "If-Match: " + nodes[0].expect(http.StatusOK, http.MethodGet, path+"?consistency=latest",
			"").header.Get("ETag")
	}
	for i, c := range []struct {
		status             int
		method, path, body string
		needsVersion       bool
	}{
		{200, "PATCH", path, `{"a":1}`, true},
		{200, "PATCH", path, `{}`, false},
		{200, "PUT", path, `{"n":1,"list":[]}`, true},
		{200, "POST", path + "/add", `{"n":1}`, false},
		{200, "POST", path + "/append", `{"list":"x"}`, false},
		{200, "POST", "/v1/session/add", `{"n":1}`, false},
		{201, "PUT", "/v1/documents/a?ttl=1h", "one", false},
		{200, "PUT", "/v1/documents/a", "two", true},
		{204, "DELETE", "/v1/documents/a", "", true},
		{200, "POST", "/v1/transactions",
			`{"reads":[{"document":"b","ifNoneMatch":"*"}],"writes":[{"document":"a","json":1,"ifNoneMatch":"*"}]}`,
			false},
		{200, "POST", "/v1/purge", `{"urls":["/a"]}`, false},
		{204, "DELETE", "/v1/users/ann/sessions", "", false},
		{204, "DELETE", path, "", true},
	} {
		headers := []string{fmt.Sprintf(`Idempotency-Key: "%d"`, i)}
		if c.needsVersion {
			headers = append(headers, version(c.path))
		}
		if strings.HasPrefix(c.path, "/v1/session/") {
			headers = append(headers, cookie)
		}
		first := nodes[0].expect(c.status, c.method, c.path, c.body, headers...)
		expectSame(t, first, nodes[1].expect(c.status, c.method, c.path, c.body, headers...))
		expectSame(t, first, nodes[0].expect(c.status, c.method, c.path, c.body, headers...))
		if c.path == "/v1/session/add" && !strings.Contains(first.text, `"n":3`) {
			t.Errorf("increments were not applied exactly once: %s", first.text)
		}
	}
}

func TestIdempotencyRecordOmitsSecret(t *testing.T) {
	r := newRig(t)
	_, created := r.create(`{"attributes":{}}`)
	secret := created.body["secret"].(string)
	changed := r.expect(http.StatusOK, http.MethodPatch, "/v1/session", `{"a":1}`, opKey, "Klatch-Session: "+secret)
	if !strings.Contains(changed.header.Get("Klatch-Set-Cookie"), secret) {
		t.Fatalf("headers = %v, want a cookie with the secret", changed.header)
	}
	found := 0
	err := store.List(t.Context(), r.store, proto.Key{Tenant: proto.DefaultTenant, Kind: proto.KindOperation},
		func(_ proto.Key, record store.Record) error {
			found++
			if bytes.Contains(record.Value, []byte(secret)) {
				t.Error("idempotency record contains the cookie's secret")
			}
			return nil
		})
	if err != nil || found != 1 {
		t.Errorf("List = %d records, %v; want 1", found, err)
	}
}

func TestIdempotencyWithConcurrentRetries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := newCluster(t, 3)
		path, _ := nodes[0].create(`{"attributes":{"n":0}}`)
		for _, c := range []struct{ method, path, body string }{
			{"POST", path + "/add", `{"n":1}`},
			{"PUT", "/v1/documents/a", "x"},
			{"POST", "/v1/transactions", `{"writes":[{"document":"b","json":1},{"document":"c","json":1}]}`},
			{"DELETE", "/v1/documents/a", ""},
		} {
			responses := make([]testResponse, 30)
			var clients sync.WaitGroup
			for i := range responses {
				clients.Go(func() {
					for responses[i] = nodes[i%3].do(c.method, c.path, c.body,
						opKey); responses[i].status == http.StatusConflict; {
						if responses[i].body["type"] != "urn:klatch:error:request-running" {
							break
						}
						time.Sleep(time.Millisecond)
						responses[i] = nodes[i%3].do(c.method, c.path, c.body, opKey)
					}
				})
			}
			clients.Wait()
			for _, a := range responses {
				if a.status >= 300 {
					t.Fatalf("%s %s = %d %s, want 2xx", c.method, c.path, a.status, a.text)
				}
				expectSame(t, responses[0], a)
			}
		}
		got := nodes[1].expect(http.StatusOK, http.MethodGet, path+"?consistency=latest", "")
		if !strings.Contains(got.text, `"n":1`) {
			t.Errorf("increment was not applied exactly once: %s", got.text)
		}
	})
}

func TestIdempotencyKeyScope(t *testing.T) {
	r := newRig(t)
	guard, headers := callers(t, "write", "admin")
	r.api.Service.Guard = guard
	tenant := r.api.Service.Tenants.(only).Tenant
	shop := *tenant
	shop.Name, shop.Space, shop.Documents = "shop", "shop", tenant.Documents.Tenant("shop", 0)
	r.api.Service.Tenants = sites{"": tenant, "shop": &shop}

	writer, admin := "Authorization: "+headers["write"], "Authorization: "+headers["admin"]
	r.expect(http.StatusCreated, http.MethodPut, "/v1/documents/a", "x", opKey, writer)
	r.expectProblem(http.StatusUnprocessableEntity, "idempotency-key-reused", http.MethodPut, "/v1/documents/a", "y",
		opKey, writer)
	r.expectProblem(http.StatusUnprocessableEntity, "idempotency-key-reused", http.MethodPut, "/v1/documents/a?ttl=1h",
		"x", opKey, writer)
	r.expect(http.StatusCreated, http.MethodPut, "/v1/documents/b", "x", opKey, writer)
	r.expect(http.StatusCreated, http.MethodPut, "/v1/documents/a", "y", opKey, writer, "Klatch-Tenant: shop")
	r.expect(http.StatusOK, http.MethodPut, "/v1/documents/a", "z", opKey, admin)
	r.expect(http.StatusNoContent, http.MethodDelete, "/v1/documents/a", "", opKey, writer)
	// Replays the original response, although the document has been deleted.
	r.expect(http.StatusCreated, http.MethodPut, "/v1/documents/a", "x", opKey, writer)
	r.expectProblem(http.StatusNotFound, "document-gone", http.MethodGet, "/v1/documents/a", "", writer)
}

func TestIdempotencySkipsRejectedRequests(t *testing.T) {
	r := newRig(t)
	r.expect(http.StatusCreated, http.MethodPut, "/v1/documents/a", "x")
	r.expect(http.StatusPreconditionFailed, http.MethodPut, "/v1/documents/a", "y", opKey, "If-None-Match: *")
	r.expect(http.StatusBadRequest, http.MethodPut, "/v1/documents/a?ttl=soon", "z", opKey)
	r.expect(http.StatusOK, http.MethodPut, "/v1/documents/a", "w", opKey)
	if got := r.expect(http.StatusOK, http.MethodGet, "/v1/documents/a", ""); got.text != "w" {
		t.Errorf("document = %q, want w", got.text)
	}
}

func TestIdempotencyKeyIsTheSameWithoutQuotes(t *testing.T) {
	r := newRig(t)
	path, _ := r.create(`{"attributes":{}}`)
	for i, key := range []string{"8e03978e-40d5", "7", "order:1/2", "aGk+Lw==", `a\b;c=d`} {
		for _, form := range []string{key, fmt.Sprintf("%q", key), key} {
			got := r.expect(http.StatusOK, http.MethodPost, path+"/add", `{"n":1}`, "Idempotency-Key: "+form)
			if n := got.body["attributes"].(map[string]any)["n"]; fmt.Sprint(n) != fmt.Sprint(i+1) {
				t.Errorf("after a request with the key %s: n = %v, want %d", form, n, i+1)
			}
		}
	}
}

func TestIdempotencyKeyRejectedIfUnsupportedOrMalformed(t *testing.T) {
	r := newRig(t)
	path, created := r.create(`{"attributes":{}}`)
	cookie := "Klatch-Session: " + created.body["secret"].(string)
	for _, c := range []struct{ method, path, header string }{
		{"POST", "/v1/sessions", opKey},
		{"POST", "/v1/session/rotate", opKey},
		{"POST", path + "/lock", opKey},
		{"PUT", "/v1/tenants/a", opKey},
		{"POST", "/v1/cluster/drain", opKey},
		{"PATCH", path, "Idempotency-Key: a,b"},
		{"PATCH", path, "Idempotency-Key: a b"},
		{"PATCH", path, `Idempotency-Key: "a`},
		{"PATCH", path, "Idempotency-Key: é"},
		{"PATCH", path, "Idempotency-Key: " + strings.Repeat("k", 1025)},
		{"PATCH", path, `Idempotency-Key: ""`},
		{"PATCH", path, `Idempotency-Key: "a", "b"`},
		{"PATCH", path, `Idempotency-Key: "` + strings.Repeat("k", 1025) + `"`},
	} {
		r.expectProblem(http.StatusBadRequest, "bad-request", c.method, c.path, `{"a":1}`, c.header, cookie)
	}
	r.expect(http.StatusOK, http.MethodGet, path, "", opKey) // reads ignore the header
}

// The together=false case injects a bug, in which the idempotency record is not committed atomically with the write,
// and checks that the test detects the duplicate.
func TestIdempotencySurvivesNodeCrash(t *testing.T) {
	for _, together := range []bool{true, false} {
		t.Run(fmt.Sprintf("together=%t", together), func(t *testing.T) {
			survivor := newRig(t)
			path, _ := survivor.create(`{"attributes":{"n":0}}`)
			dead, applied := make(chan struct{}), make(chan struct{})
			faulty := fake.NewStore(survivor.store)
			faulty.Inject(fake.Transact, func(op *fake.Op) error {
				if !together {
					op.Changes = withoutIdempotencyRecord(op.Changes)
				}
				err := op.Apply()
				if err != nil {
					t.Error(err)
				}
				close(applied)
				<-dead // block until the test ends
				return store.ErrUnavailable
			})
			dying := newRigOn(t, faulty, 2)
			var client sync.WaitGroup
			defer client.Wait()
			defer close(dead)
			client.Go(func() { dying.do(http.MethodPost, path+"/add", `{"n":1}`, opKey) })
			<-applied

			first := survivor.expect(http.StatusOK, http.MethodPost, path+"/add", `{"n":1}`, opKey)
			expectSame(t, first, survivor.expect(http.StatusOK, http.MethodPost, path+"/add", `{"n":1}`, opKey))
			if once := strings.Contains(first.text, `"n":1`); once != together {
				t.Errorf("applied once: %t, want %t: %s", once, together, first.text)
			}
		})
	}
}

func withoutIdempotencyRecord(changes []store.Change) (rest []store.Change) {
	for _, c := range changes {
		if c.Key.Kind != proto.KindOperation {
			rest = append(rest, c)
		}
	}
	return rest
}

func TestIdempotencyWithAmbiguousWrite(t *testing.T) {
	good := newRig(t)
	for _, arrives := range []bool{true, false} {
		var calls atomic.Int32
		faulty := fake.NewStore(good.store)
		faulty.Inject(fake.Transact, func(op *fake.Op) error {
			if calls.Add(1)%2 == 0 {
				return op.Apply()
			}
			if arrives {
				_ = op.Apply()
			}
			return store.ErrAmbiguous
		})
		r := newRigOn(t, faulty, 2)
		path, _ := r.create(`{"attributes":{"n":0}}`)
		for _, c := range []struct{ method, path, body string }{
			{"POST", path + "/add", `{"n":1}`},
			{"PUT", "/v1/documents/a", fmt.Sprint(arrives)},
			{"DELETE", "/v1/documents/a", ""},
			{"DELETE", path, ""},
		} {
			key := fmt.Sprintf(`Idempotency-Key: "%t"`, arrives)
			calls.Store(0)
			first := r.do(c.method, c.path, c.body, key)
			if first.status >= 300 || strings.HasSuffix(c.path, "/add") && !strings.Contains(first.text, `"n":1`) {
				t.Errorf("%s %s = %d %s, want it applied once", c.method, c.path, first.status, first.text)
			}
			expectSame(t, first, good.do(c.method, c.path, c.body, key))
		}
	}
}

func TestIdempotencyReadsNothingAfterAWriteIsShed(t *testing.T) {
	overloaded := fake.NewStore(newRig(t).store)
	r := newRigOn(t, overloaded, 2)
	path, _ := r.create(`{"attributes":{"n":0}}`)
	overloaded.Inject(fake.Transact, func(*fake.Op) error {
		overloaded.Inject(fake.Get, func(op *fake.Op) error {
			if op.Key.Kind == proto.KindOperation {
				t.Error("the idempotency record was read after the write was shed")
			}
			return op.Apply()
		})
		return fmt.Errorf("%w: %w", store.ErrUnavailable, store.ErrOverloaded)
	})
	r.expectProblem(http.StatusServiceUnavailable, "overloaded", http.MethodPost, path+"/add", `{"n":1}`, opKey)
}

func TestIdempotencyRejectsRetryInFlight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		path, _ := r.create(`{"attributes":{"n":0}}`)
		token := r.expect(http.StatusOK, http.MethodPost, path+"/lock", `{"ttl":"1m"}`).header.Get("Klatch-Lock")
		var client sync.WaitGroup
		client.Go(func() { r.expect(http.StatusOK, http.MethodPost, path+"/add", `{"n":1}`, opKey) })
		synctest.Wait() // the request is now blocked on the lock
		r.expectProblem(http.StatusConflict, "request-running", http.MethodPost, path+"/add", `{"n":1}`, opKey)
		r.expect(http.StatusNoContent, http.MethodDelete, path+"/lock", "", "Klatch-Lock: "+token)
		client.Wait()
		again := r.expect(http.StatusOK, http.MethodPost, path+"/add", `{"n":1}`, opKey)
		if !strings.Contains(again.text, `"n":1`) {
			t.Errorf("replayed response = %s, want n = 1", again.text)
		}
	})
}

func TestIdempotencyRecordIsSmall(t *testing.T) {
	r := newRig(t)
	large, id := `"`+strings.Repeat("private", 2000)+`"`, strings.Repeat("private", 100)
	path, _ := r.create(`{"user":"private","attributes":{"n":0,"large":` + large + `}}`)
	requests := []struct{ method, path, body string }{
		{"PATCH", path, `{"more":` + large + `}`},
		{"PATCH", path, `{}`},
		{"PUT", path, `{"large":` + large + `}`},
		{"POST", path + "/add", `{"n":1}`},
		{"POST", path + "/append", `{"list":` + large + `}`},
		{"PUT", "/v1/documents/" + id, large},
		{"DELETE", "/v1/documents/" + id, ""},
		{"POST", "/v1/transactions", `{"reads":[{"document":"b","ifNoneMatch":"*"}]}`},
		{"POST", "/v1/transactions", `{"reads":[{"document":"b","ifNoneMatch":"*"}],"writes":[` +
			`{"document":"` + id + `1","json":` + large + `},{"document":"` + id + `2","delete":true}]}`},
		{"POST", "/v1/purge", `{"tags":[` + large + `]}`},
		{"DELETE", path, ""},
		{"DELETE", "/v1/users/private/sessions", ""},
	}
	for i, c := range requests {
		key := fmt.Sprintf(`Idempotency-Key: "%d"`, i)
		first := r.do(c.method, c.path, c.body, key)
		if first.status >= 300 {
			t.Fatalf("%s %.60s = %d %s, want 2xx", c.method, c.path, first.status, first.text)
		}
		expectSame(t, first, r.do(c.method, c.path, c.body, key))
	}
	var sizes []int
	err := store.List(t.Context(), r.store, proto.Key{Tenant: proto.DefaultTenant, Kind: proto.KindOperation},
		func(_ proto.Key, record store.Record) error {
			sizes = append(sizes, len(record.Value))
			if len(record.Value) > 128 || bytes.Contains(record.Value, []byte("private")) {
				t.Errorf("record of %d bytes, want at most 128 and no client data: %.100q",
					len(record.Value), record.Value)
			}
			return nil
		})
	if err != nil || len(sizes) != len(requests) {
		t.Errorf("List = %d records, %v; want %d", len(sizes), err, len(requests))
	}
	t.Log("record sizes:", sizes)
}

func TestIdempotencyReplayShowsCurrentSession(t *testing.T) {
	nodes := newCluster(t, 2)
	path, _ := nodes[0].create(`{"attributes":{"n":0,"card":"4111"}}`)
	first := nodes[0].expect(http.StatusOK, http.MethodPost, path+"/add", `{"n":1}`, opKey)

	later := nodes[1].expect(http.StatusOK, http.MethodPatch, path, `{"card":null}`)
	again := nodes[0].expect(http.StatusOK, http.MethodPost, path+"/add", `{"n":1}`, opKey)
	if got, want := again.header.Get("ETag"), first.header.Get("ETag"); got != want || again.text != later.text {
		t.Errorf("replay = %s %s, want %s %s", got, again.text, want, later.text)
	}

	nodes[1].expect(http.StatusNoContent, http.MethodDelete, path, "")
	nodes[0].expectProblem(http.StatusNotFound, "session-gone", http.MethodPost, path+"/add", `{"n":1}`, opKey)
}

// A replay that cannot read the session must not claim that nothing was written.
func TestIdempotencyReplayWithUnreadableSession(t *testing.T) {
	good := newRig(t)
	path, _ := good.create(`{"attributes":{"n":0}}`)
	good.expect(http.StatusOK, http.MethodPost, path+"/add", `{"n":1}`, opKey)
	faulty := fake.NewStore(good.store)
	r := newRigOn(t, faulty, 2)
	faulty.Inject(fake.Get, func(op *fake.Op) error {
		if op.Key.Kind == proto.KindSession {
			return store.ErrUnavailable
		}
		return op.Apply()
	})
	r.expectProblem(session.Status(store.ErrAmbiguous), "outcome-unknown", http.MethodPost, path+"/add", `{"n":1}`,
		opKey)
}
