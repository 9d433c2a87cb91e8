package api

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/budget"
	"klatch/internal/sessiondb"
	"klatch/proto"
)

// exhaust gives the API a new budget, and reserves all that the default tenant may hold.
func (r *rig) exhaust() (release func()) {
	r.api.Buffers = budget.New(1 << 20)
	held := &budget.Reservation{Budget: r.api.Buffers, Account: proto.DefaultTenant}
	for size := 0; held.Grow(size); size += 1 << 10 {
	}
	return held.Release
}

// newLargeRig returns a rig that accepts sessions and documents of 1 MiB.
func newLargeRig(t *testing.T) *rig {
	r := newRig(t)
	served, _ := r.api.Service.Tenants.ByName("")
	served.Documents = served.Documents.Tenant(served.Space, 1<<20)
	served.Sessions = *r.manager.ForTenant(served.Space, sessiondb.Settings{})
	return r
}

// series joins format for the numbers from 0 to n-1 with commas.
func series(format string, n int) string {
	all := make([]string, n)
	for i := range all {
		all[i] = fmt.Sprintf(format, i)
	}
	return strings.Join(all, ",")
}

func TestSmallRequestsReserveTheirWorkingMemory(t *testing.T) {
	onBothTransports(t, func(t *testing.T, r *rig) {
		members := "{" + series(`"%d":0`, 3000) + "}"
		path, _ := r.create(`{"attributes":{"a":` + members + `}}`)
		for i := range 3 {
			r.expect(http.StatusCreated, http.MethodPut, fmt.Sprint("/v1/documents/", i), strings.Repeat("x", 200<<10))
		}
		for _, c := range []struct {
			status             int
			method, path, body string
		}{
			{http.StatusOK, http.MethodPatch, path, `{"a":{"b":1}}`},
			{http.StatusOK, http.MethodPut, path, members},
			{http.StatusOK, http.MethodPost, path + "/add", members},
			{http.StatusCreated, http.MethodPost, "/v1/sessions", `{"attributes":` + members + `}`},
			{http.StatusBadRequest, http.MethodPost, "/v1/transactions", `{"writes":[` + series("%d", 3000) + `]}`},
			{http.StatusOK, http.MethodPost, "/v1/transactions",
				`{"writes":[` + series(`{"document":"%d","delete":true}`, 3) + `]}`},
		} {
			r.exhaust()
			r.expectProblem(http.StatusServiceUnavailable, "overloaded", c.method, c.path, c.body)
			r.create(`{"attributes":{"opaque":` + members + `}}`)
			r.api.Buffers = budget.New(4 << 20)
			r.expect(c.status, c.method, c.path, c.body)
			synctest.Wait()
			if used, _ := r.api.Buffers.Stats(); used != 0 {
				t.Errorf("%s %s left %d bytes reserved, want 0", c.method, c.path, used)
			}
		}
		r.expectProblem(http.StatusBadRequest, "bad-request", http.MethodPatch, path,
			"{"+series(`"%d":null`, maxItems+1)+"}")
	})
}

func TestWritesReserveMemoryForALargeSessionInTheResponse(t *testing.T) {
	onBothTransports(t, func(t *testing.T, r *rig) {
		for _, path := range []string{"/v1/session/save", "/v1/session/rotate", "/v1/session/lock"} {
			r.api.Buffers = nil
			_, created := r.create(`{"attributes":{"a":"` + strings.Repeat("x", 400<<10) + `"}}`)
			cookie := fmt.Sprint("Klatch-Session: ", created.body["secret"])
			release := r.exhaust()
			r.expectProblem(http.StatusServiceUnavailable, "overloaded", http.MethodPost, path, `{}`, cookie)
			r.expect(http.StatusOK, http.MethodPost, savePath+"?wait=0", `{"attributes":{"n":1}}`, cookie, minimal)
			release()
			r.expect(http.StatusOK, http.MethodGet, "/v1/session", "", cookie)
			r.expect(http.StatusOK, http.MethodPost, path, `{}`, cookie)
			synctest.Wait()
			if used, _ := r.api.Buffers.Stats(); used != 0 {
				t.Errorf("%s left %d bytes reserved, want 0", path, used)
			}
		}
	})
}

// largeSession is the body that creates a session of 400 KiB, which compresses well.
var largeSession = `{"user":"ann","attributes":{"a":{"b":"` + strings.Repeat("x", 400<<10) + `"}}}`

func TestLockWaitersHoldNoMemory(t *testing.T) {
	for _, path := range []string{savePath, rotatePath} {
		for _, body := range []string{`{"attributes":{"n":1}}`, `{"merge":{"a":{"n":1}}}`} {
			for _, prefer := range []string{minimal, "Prefer: return=representation"} {
				synctest.Test(t, func(t *testing.T) {
					first := newLargeRig(t)
					_, created := first.create(largeSession)
					cookie := fmt.Sprint("Klatch-Session: ", created.body["secret"])
					first.expect(http.StatusOK, http.MethodPost, "/v1/session/lock", `{}`, cookie)
					r := newRigOn(t, first.store, 2)
					r.api.Buffers = budget.New(4 << 20)
					var waiter sync.WaitGroup
					defer waiter.Wait()
					waiter.Go(func() { r.expect(http.StatusLocked, http.MethodPost, path, body, cookie, prefer) })
					time.Sleep(time.Second)
					if used, _ := r.api.Buffers.Stats(); used != 0 {
						t.Errorf("%s %s, %s: %d bytes are reserved, want 0", path, body, prefer, used)
					}
				})
			}
		}
	}
}

func TestWritesWaitForMemoryAndReplaysNeverDenyThem(t *testing.T) {
	for path, body := range map[string]string{
		savePath:          `{"attributes":{"n":1}}`,
		rotatePath:        `{"user":"ann","secret":"0123456789abcdefghijklmnop"}`,
		"/v1/session/add": `{"n":1}`,
	} {
		t.Run(path, func(t *testing.T) {
			onBothTransports(t, func(t *testing.T, r *rig) {
				_, created := r.create(largeSession)
				headers := []string{fmt.Sprint("Klatch-Session: ", created.body["secret"]), "Idempotency-Key: k"}
				for range 2 {
					time.AfterFunc(budget.MaxWait/2, r.exhaust())
					r.expect(http.StatusOK, http.MethodPost, path, body, headers...)
					synctest.Wait()
				}
				r.exhaust()
				r.expectProblem(http.StatusServiceUnavailable, "outcome-unknown", http.MethodPost, path, body,
					headers...)
				r.expect(http.StatusOK, http.MethodPost, path, body, append(headers, minimal)...)
			})
		})
	}
}

func TestWithoutMemoryMergeFailsAndLogoutOmitsAttributes(t *testing.T) {
	onBothTransports(t, func(t *testing.T, r *rig) {
		_, created := r.create(largeSession)
		cookie := fmt.Sprint("Klatch-Session: ", created.body["secret"])
		r.exhaust()
		r.expectProblem(http.StatusServiceUnavailable, "overloaded", http.MethodPost, savePath,
			`{"merge":{"a":{"n":1}}}`, cookie, minimal)
		got := r.expect(http.StatusOK, http.MethodPost, savePath, `{"user":""}`, cookie)
		if got.body["user"] != "" || got.body["attributes"] != nil {
			t.Errorf("the logout returned %.300s, want neither a user nor attributes", got.text)
		}
	})
}

func TestSmallestNodeAcceptsLargestBody(t *testing.T) {
	onBothTransports(t, func(_ *testing.T, r *rig) {
		r.api.Buffers = budget.New(8 << 20)
		r.create(`{"attributes":{"a":"` + strings.Repeat("x", 4<<20-100) + `"}}`)
	})
}

func TestCountItemsMatchesDecoder(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var value func(level int) (v any, items int)
	value = func(level int) (any, int) {
		list, object, items := []any{}, map[string]any{}, 0
		if level > 3 || random.IntN(4) == 0 {
			return `\",[{\`[random.IntN(6):], 0
		}
		for i := range 1 + random.IntN(4) {
			v, inner := value(level + 1)
			list, object[fmt.Sprint(`"}`, i)] = append(list, v), v
			if level <= 2 {
				items += 1 + inner
			}
		}
		return []any{list, object}[random.IntN(2)], items
	}
	for range 500 {
		v, want := value(1)
		text, err := json.Marshal(v)
		if got := countItems(text, 2); err != nil || got != want {
			t.Fatalf("countItems(%s) = %d, %v, want %d", text, got, err, want)
		}
	}
}

func TestUnreadResponseReleasesItsMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newLargeRig(t)
		r.api.Buffers = budget.New(4 << 20)
		r.expect(http.StatusCreated, http.MethodPut, "/v1/documents/a", strings.Repeat("x", 1<<20))
		response := r.open("/v1/documents/a")
		defer response.Body.Close()
		for _, want := range []int64{1 << 20, 0} {
			time.Sleep(responseTimeout * 2 / 3)
			if used, _ := r.api.Buffers.Stats(); used != want {
				t.Errorf("%d bytes are reserved, want %d", used, want)
			}
		}
		if _, err := io.Copy(io.Discard, response.Body); err == nil {
			t.Error("the response is complete, want it cut off")
		}
	})
}

func TestRecordsDoNotRetainTheRequestLine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const documents, padding = 100, 50 << 10
		live := func() int {
			var stats runtime.MemStats
			runtime.GC()
			runtime.ReadMemStats(&stats)
			return int(stats.HeapAlloc)
		}
		r := newRig(t)
		for _, id := range []string{"a", "a(1)"} { // the second sets URL.RawPath
			before := live()
			for i := range documents {
				r.expect(http.StatusCreated, http.MethodPut,
					fmt.Sprintf("/v1/documents/%s%d?ttl=1h&ttl=%s", id, i, strings.Repeat("x", padding)), "1")
			}
			if got := live() - before; got > documents*padding/2 {
				t.Errorf("%d documents like %s retain %d bytes, want less than half of their request lines",
					documents, id, got)
			}
		}
	})
}

func TestLargeBodiesWaitForMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newLargeRig(t)
		large := `{"attributes":{"a":"` + strings.Repeat("x", 200<<10) + `"}}`
		path, _ := r.create(large)
		r.expect(http.StatusCreated, http.MethodPut, "/v1/documents/a", large)

		for _, c := range []struct {
			status             int
			method, path, body string
			headers            []string
		}{
			{http.StatusOK, http.MethodGet, path, "", nil},
			{http.StatusOK, http.MethodGet, "/v1/documents/a", "", nil},
			{http.StatusCreated, http.MethodPost, "/v1/sessions", large, nil},
			{http.StatusCreated, http.MethodPut, "/v1/documents/b", large, nil},
			{http.StatusCreated, http.MethodPut, "/v1/documents/c", large, []string{`Idempotency-Key: "k"`}},
		} {
			release := r.exhaust()
			refused := r.expectProblem(http.StatusServiceUnavailable, "overloaded", c.method, c.path, c.body,
				c.headers...)
			if got := refused.header.Get("ETag"); got != "" {
				t.Errorf("%s %s: the refusal has ETag %s, want none", c.method, c.path, got)
			}
			r.create(`{}`) // small requests are not affected
			time.AfterFunc(budget.MaxWait/2, release)
			r.expect(c.status, c.method, c.path, c.body, c.headers...)
			synctest.Wait()
			if used, _ := r.api.Buffers.Stats(); used != 0 {
				t.Errorf("%s %s left %d bytes reserved, want 0", c.method, c.path, used)
			}
		}

		r.exhaust()
		r.expect(http.StatusOK, http.MethodPatch, path, `{"b":1}`) // applied, so it gets its response
		r.expectProblem(http.StatusRequestEntityTooLarge, "too-large", http.MethodPut, "/v1/documents/d",
			strings.Repeat("x", 1<<20+1))
	})
}

func TestBodyOfUnknownLengthIsReservedAsItArrives(t *testing.T) {
	for size, want := range map[int]error{0: nil, 100: nil, 200 << 10: nil, 900 << 10: budget.ErrExhausted} {
		synctest.Test(t, func(t *testing.T) {
			c := Call{Request: &http.Request{ContentLength: -1}, held: &budget.Reservation{Budget: budget.New(1 << 20)}}
			got, err := c.bufferBody(strings.NewReader(strings.Repeat("x", size)), 1<<20)
			if !errors.Is(err, want) || err == nil && (got == nil || len(got) != size) {
				t.Errorf("bufferBody(%d bytes) = %d bytes, %v, want error %v", size, len(got), err, want)
			}
		})
	}
}
