package api

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/testkit/fake"
	"klatch/internal/testkit/netsim"
	"klatch/store"
)

// These tests hard-code the limits in docs/reference/guarantees.md, so that changing a constant fails them.

func TestSessionBoundsAreExact(t *testing.T) {
	nested := func(depth int) string {
		return `{"v":` + strings.Repeat(`{"a":`, depth) + "1" + strings.Repeat("}", depth+1)
	}
	attributes := func(count int) string {
		var members []string
		for i := range count {
			members = append(members, fmt.Sprintf(`"%d":1`, i))
		}
		return "{" + strings.Join(members, ",") + "}"
	}
	name := func(length int) string { return `{"` + strings.Repeat("n", length) + `":1}` }
	for what, c := range map[string]struct {
		method string
		body   func(int) string
		bound  int
	}{
		"attributes":             {http.MethodPut, attributes, 10_000},
		"bytes of a name":        {http.MethodPut, name, 256},
		"depth of a merge patch": {http.MethodPatch, nested, 64},
		"depth of a value":       {http.MethodPut, nested, 9_999},
	} {
		onVirtualTime(t, asIs, func(t *testing.T, path string, client *http.Client) {
			for n, want := range map[int]int{c.bound: http.StatusOK, c.bound + 1: http.StatusBadRequest} {
				if got, text := send(t, client, c.method, path, c.body(n)); got != want {
					t.Errorf("%s = %d: status %d, want %d: %.200s", what, n, got, want, text)
				}
			}
		})
	}
}

func TestRequestsEndInTimeWhenTheStoreHangs(t *testing.T) {
	var failing *fake.Store
	wrap := func(s store.Store) store.Store { failing = fake.NewStore(s); return failing }
	onVirtualTime(t, wrap, func(t *testing.T, path string, client *http.Client) {
		// The first write loses its response, and all later calls hang.
		failing.Inject(fake.Put, func(*fake.Op) error {
			failing.Inject(fake.Get, func(op *fake.Op) error { <-op.Context.Done(); return store.ErrUnavailable })
			failing.Inject(fake.Put, func(op *fake.Op) error { <-op.Context.Done(); return store.ErrAmbiguous })
			return store.ErrAmbiguous
		})
		for _, c := range []struct {
			method, body, problem string
			bound                 time.Duration
		}{
			{http.MethodPatch, `{"x":1}`, "outcome-unknown", 5 * time.Second},
			{http.MethodGet, "", "store-unavailable", 10 * time.Second},
		} {
			began := time.Now()
			status, text := send(t, client, c.method, path, c.body)
			took := time.Since(began)
			if status != http.StatusServiceUnavailable || !strings.Contains(text, c.problem) || took > c.bound {
				t.Errorf("%s = %d after %s, want 503 %s within %s: %s", c.method, status, took, c.problem, c.bound,
					text)
			}
		}
	})
}

// deadlineRecorder records the write deadline of a response.
type deadlineRecorder struct {
	*httptest.ResponseRecorder
	deadline time.Time
}

func (r *deadlineRecorder) SetWriteDeadline(deadline time.Time) error {
	r.deadline = deadline
	return nil
}

// An HTTP/2 stream is reset at its write deadline, whether or not a write is blocked.
func TestHTTP2ResponsesHaveADeadlineUnlessIdle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &deadlineRecorder{ResponseRecorder: httptest.NewRecorder()}
		request := httptest.NewRequest(http.MethodGet, "/v1/documents/a", nil)
		request.ProtoMajor = 2
		newRig(t).api.Public(nil).ServeHTTP(w, request)
		if got, want := time.Until(w.deadline), requestTimeout+responseTimeout; got != want {
			t.Errorf("the write deadline is in %s, want %s", got, want)
		}
		if err := Push(w, "event"); err != nil || !w.deadline.IsZero() {
			t.Errorf("Push() = %v and leaves the deadline %s, want neither", err, w.deadline)
		}
	})
}

func TestRequestWithAStalledBodyTimesOut(t *testing.T) {
	onVirtualTime(t, asIs, func(t *testing.T, path string, client *http.Client) {
		body, stalled := io.Pipe()
		defer time.AfterFunc(time.Minute, func() { stalled.Close() }).Stop()
		defer stalled.Close()
		request, err := http.NewRequestWithContext(t.Context(), http.MethodPatch, path,
			io.MultiReader(strings.NewReader("{"), body))
		if err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		response, err := client.Do(request)
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()
		if took := time.Since(began); response.StatusCode != http.StatusRequestTimeout || took != 10*time.Second {
			t.Errorf("status %d after %s, want 408 after 10s", response.StatusCode, took)
		}
	})
}

func TestTimeoutDoesNotCancelTheConnection(t *testing.T) {
	for _, body := range []string{"", "{}"} {
		synctest.Test(t, func(t *testing.T) {
			server := netsim.NewServer(t, new(API).handle(func(c Call) error {
				if err := c.Context().Err(); err != nil {
					t.Errorf("body %q: a request starts with %v, want a live context", body, err)
				}
				defer c.SetTimeout(time.Second)()
				if _, err := c.readBody(len(body)); err != nil {
					return err
				}
				defer c.SetTimeout(2 * time.Second)()
				time.Sleep(3 * time.Second)
				return c.noContent()
			}))
			for range 2 {
				got, text := send(t, server.Client(), http.MethodPut, server.URL, body)
				if got != http.StatusNoContent {
					t.Errorf("body %q: status %d, want 204: %s", body, got, text)
				}
			}
		})
	}
}
