package api

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"klatch/internal/access"
	"klatch/internal/admin"
	"klatch/internal/record"
	"klatch/internal/sessiondb"
	"klatch/internal/testkit/fake"
	"klatch/internal/testkit/netsim"
	"klatch/store"
	"klatch/store/memory"
)

// lock locks a session and returns the Klatch-Lock header and the full response.
func (r *rig) lock(path, body string) (header string, taken testResponse) {
	r.t.Helper()
	taken = r.expect(http.StatusOK, http.MethodPost, path+"/lock", body)
	token, _ := taken.body["token"].(string)
	if token == "" || taken.header.Get("Klatch-Lock") != token {
		r.t.Fatalf("POST lock = %v %s, want the token in header and body", taken.header, taken.text)
	}
	return "Klatch-Lock: " + token, taken
}

func TestLockExcludesOtherWriters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		path, created := r.create(`{"attributes":{"n":1}}`)
		lock, taken := r.lock(path, "")
		if taken.header.Get("ETag") != created.header.Get("ETag") ||
			fmt.Sprint(taken.body["session"].(map[string]any)["attributes"]) != "map[n:1]" {
			t.Errorf("POST lock = %v %s, want the unchanged session", taken.header, taken.text)
		}

		for _, refused := range []testResponse{
			r.expectProblem(http.StatusLocked, "session-locked", http.MethodPost, path+"/lock", `{"wait":"20ms"}`),
			r.expectProblem(http.StatusLocked, "session-locked", http.MethodPatch, path+"?wait=0", `{"n":7}`),
			r.expectProblem(http.StatusLocked, "session-locked", http.MethodPut, path+"?wait=0.02", `{"n":7}`),
		} {
			if refused.header.Get("Retry-After") == "" {
				t.Errorf("headers = %v, want Retry-After", refused.header)
			}
		}
		r.expect(http.StatusOK, http.MethodGet, path+"?consistency=latest", "")

		r.expect(http.StatusOK, http.MethodPatch, path, `{"n":2}`, lock)
		renewed := r.expect(http.StatusOK, http.MethodPut, path+"/lock", `{"ttl":60}`, lock)
		if renewed.body["token"] != taken.body["token"] {
			t.Errorf("PUT lock = %s, want the same token", renewed.text)
		}
		r.expect(http.StatusOK, http.MethodPut, path+"?release", `{"n":3}`, lock)
		r.expect(http.StatusOK, http.MethodPatch, path+"?wait=0", `{"m":1}`)

		lock, _ = r.lock(path, `{"ttl":"1m","wait":0}`)
		r.expect(http.StatusNoContent, http.MethodDelete, path+"/lock", "", lock)
		if got := r.expect(http.StatusOK, http.MethodGet, path, ""); !strings.Contains(got.text, `{"m":1,"n":3}`) {
			t.Errorf("session = %s, want m = 1, n = 3", got.text)
		}
	})
}

func TestLostLockIsRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		path, _ := r.create(`{"attributes":{"n":1}}`)
		late, _ := r.lock(path, `{"ttl":"100ms"}`)
		current, _ := r.lock(path, "") // blocks until the first lock expires
		for _, lock := range []string{late, "Klatch-Lock: 1"} {
			r.expectProblem(http.StatusConflict, "lock-lost", http.MethodPatch, path, `{"n":7}`, lock)
			r.expectProblem(http.StatusConflict, "lock-lost", http.MethodPut, path+"?release", `{"n":7}`, lock)
			r.expectProblem(http.StatusConflict, "lock-lost", http.MethodPut, path+"/lock", "", lock)
			r.expectProblem(http.StatusConflict, "lock-lost", http.MethodDelete, path+"/lock", "", lock)
		}
		got := r.expect(http.StatusOK, http.MethodPatch, path, `{"m":1}`, current)
		if !strings.Contains(got.text, `{"m":1,"n":1}`) {
			t.Errorf("session = %s, want m = 1, n = 1", got.text)
		}
	})
}

func TestLockDoesNotBlockDelete(t *testing.T) {
	r := newRig(t)
	path, _ := r.create(`{}`)
	lock, _ := r.lock(path, "")
	r.expect(http.StatusNoContent, http.MethodDelete, path, "")
	r.expectProblem(http.StatusNotFound, "session-gone", http.MethodPatch, path, `{"n":1}`, lock)
	r.expectProblem(http.StatusNotFound, "session-gone", http.MethodPut, path+"/lock", "", lock)
	r.expectProblem(http.StatusNotFound, "session-gone", http.MethodPost, path+"/lock", "")
}

func TestLockRejectsMalformedRequests(t *testing.T) {
	r := newRig(t)
	path, _ := r.create(`{}`)
	for _, c := range []struct{ method, at, body, header string }{
		{"POST", "/lock", `{"ttl":"1ms"}`, ""},
		{"POST", "/lock", `{"ttl":"never"}`, ""},
		{"POST", "/lock", `{"wait":"2m"}`, ""},
		{"POST", "/lock", `{"wait":"never"}`, ""},
		{"POST", "/lock", `{"time":1}`, ""},
		{"POST", "/lock?wait=1", ``, ""},
		{"PUT", "/lock", ``, ""},
		{"PUT", "/lock", `{"ttl":"11m"}`, "Klatch-Lock: 1"},
		{"DELETE", "/lock", ``, ""},
		{"DELETE", "/lock", ``, "Klatch-Lock: mine"},
		{"PATCH", "", `{}`, "Klatch-Lock: 0"},
		{"PATCH", "?release", `{}`, ""},
		{"PATCH", "?release=perhaps", `{}`, "Klatch-Lock: 1"},
		{"PATCH", "?wait=soon", `{}`, ""},
		{"PUT", "?wait=61", `{}`, ""},
	} {
		var headers []string
		if c.header != "" {
			headers = []string{c.header}
		}
		r.expectProblem(http.StatusBadRequest, "bad-request", c.method, path+c.at, c.body, headers...)
	}
	r.lock(path, `{"wait":0}`) // succeeds only if no request above took the lock
}

// onVirtualTime runs test in a synctest bubble, passing it an API client and a session's URL.
func onVirtualTime(
	t *testing.T, wrap func(store.Store) store.Store, test func(t *testing.T, path string, client *http.Client),
) {
	synctest.Test(t, func(t *testing.T) {
		kept := memory.New(memory.Options{})
		defer kept.Close()
		engine := record.New(record.Options{Store: wrap(kept), Publisher: fake.Publisher{}, Node: "n1", Writer: 1})
		manager, err := sessiondb.New(sessiondb.Options{Records: engine})
		if err != nil {
			t.Fatal(err)
		}
		defer manager.Close()
		s, err := manager.Create(t.Context(), sessiondb.Draft{})
		if err != nil {
			t.Fatal(err)
		}
		api := New(Options{Topology: alone{}, Service: &admin.Service{
			Tenants: only{&Tenant{Sessions: *manager}}, Guard: access.NewGuard(zap.NewNop()), Node: &fakeNode{},
			Logger: zap.NewNop(),
		}})
		server := netsim.NewServer(t, api.Public(nil))
		test(t, server.URL+"/v1/sessions/"+s.ID(), server.Client())
	})
}

func asIs(s store.Store) store.Store { return s }

func send(t *testing.T, client *http.Client, method, url, body string) (status int, text string) {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	request.Header.Set("Klatch-Client", "test")
	response, err := client.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	read, err := io.ReadAll(response.Body)
	if err != nil {
		t.Fatal(err)
	}
	return response.StatusCode, string(read)
}

func TestLockWaitExtendsRequestTimeout(t *testing.T) {
	onVirtualTime(t, asIs, func(t *testing.T, path string, client *http.Client) {
		for _, c := range []struct{ method, url, body string }{
			{http.MethodPost, path + "/lock", `{"wait":"50s"}`},
			{http.MethodPatch, path + "?wait=50s", `{"x":1}`},
		} {
			status, text := send(t, client, http.MethodPost, path+"/lock", `{"ttl":"40s","wait":"1m"}`)
			if status != http.StatusOK {
				t.Fatalf("POST lock = %d %s, want 200", status, text)
			}
			begun := time.Now()
			status, text = send(t, client, c.method, c.url, c.body)
			waited := time.Since(begun)
			if status != http.StatusOK || waited < 40*time.Second || waited > 45*time.Second {
				t.Errorf("%s after %s: %d %s, want 200 after 40s to 45s", c.method, waited, status, text)
			}
		}
	})
}

func TestLockReleasedOnClientDisconnect(t *testing.T) {
	var s *fake.Store
	wrap := func(kept store.Store) store.Store { s = fake.NewStore(kept); return s }
	onVirtualTime(t, wrap, func(t *testing.T, path string, client *http.Client) {
		ctx, leave := context.WithCancel(t.Context())
		s.Inject(fake.Put, func(op *fake.Op) error {
			leave()
			time.Sleep(time.Millisecond) // let the server notice the disconnect
			if op.Context.Err() != nil {
				return store.ErrUnavailable
			}
			return op.Apply()
		})
		request, err := http.NewRequestWithContext(ctx, http.MethodPost, path+"/lock", nil)
		if err != nil {
			t.Fatal(err)
		}
		if response, err := client.Do(request); err == nil {
			response.Body.Close()
			t.Fatal("canceled request got a response, want an error")
		}
		begun := time.Now()
		status, text := send(t, client, http.MethodPatch, path, `{"x":1}`)
		if status != http.StatusOK || time.Since(begun) > time.Second {
			t.Errorf("PATCH after %s = %d %s, want 200 within 1s", time.Since(begun), status, text)
		}
	})
}

// The refusal does not wait for the new session's lock.
func TestReplacedCookieOfGuestCannotLock(t *testing.T) {
	r := newRig(t)
	old := r.start(`{"guesses":0}`)
	early := r.read(old).echo(proofHeader)
	lock := r.expect(http.StatusOK, http.MethodPost, "/v1/session/lock", "", old).echo(lockHeader)
	r.expect(http.StatusOK, http.MethodPost, "/v1/session/rotate", `{"user":"ann"}`, old, lock)
	r.expectProblem(http.StatusConflict, "session-replaced", http.MethodPost, "/v1/session/lock", "", old, early)
	r.expectProblem(http.StatusConflict, "session-replaced", http.MethodPost, "/v1/session/lock", "", old)
}
