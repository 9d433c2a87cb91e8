package api

import (
	"errors"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/session"
	"klatch/internal/sys/budget"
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

func TestLargeBodiesWaitForMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		served, _ := r.api.Tenants.ByName("")
		served.Documents = served.Documents.Tenant(served.Space, 1<<20)
		served.Sessions = *r.manager.Tenant(served.Space, session.Settings{})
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
		r.expect(http.StatusOK, http.MethodPatch, path, `{"attributes":{"b":1}}`) // applied, so it gets its response
		r.expectProblem(http.StatusRequestEntityTooLarge, "too-large", http.MethodPut, "/v1/documents/d",
			strings.Repeat("x", 1<<20+1))
	})
}

func TestBodyOfUnknownLengthIsReservedAsItArrives(t *testing.T) {
	for size, want := range map[int]error{0: nil, 100: nil, 200 << 10: nil, 900 << 10: budget.ErrExhausted} {
		synctest.Test(t, func(t *testing.T) {
			c := call{Request: &http.Request{ContentLength: -1}, held: &budget.Reservation{Budget: budget.New(1 << 20)}}
			got, err := c.bufferBody(strings.NewReader(strings.Repeat("x", size)), 1<<20)
			if !errors.Is(err, want) || err == nil && (got == nil || len(got) != size) {
				t.Errorf("bufferBody(%d bytes) = %d bytes, %v, want error %v", size, len(got), err, want)
			}
		})
	}
}
