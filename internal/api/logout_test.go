package api

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"klatch/internal/storage/monitor"
	"klatch/internal/telemetry/health"
	"klatch/internal/tenant"
	"klatch/internal/testkit"
	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store/memory"
)

// sessionRequest is a request of one user, who has one session.
type sessionRequest struct{ route, body, idempotencyKey string }

var (
	loginRequest   = sessionRequest{route: "POST /v1/sessions", body: `{"user":"{name}"}`}
	logoutRequests = []sessionRequest{
		{route: "DELETE /v1/session"},
		{route: "DELETE /v1/sessions/{id}"},
		{route: "DELETE /v1/sessions/{id}", idempotencyKey: "a"},
		{route: "DELETE /v1/users/{name}/sessions"},
		{route: "DELETE /v1/users/{name}/sessions", idempotencyKey: "a"},
		{route: "POST /v1/session/save", body: `{"user": ""}`},
		{route: "POST /v1/session/rotate", body: `{"user": ""}`},
		{route: "POST /v1/session/rotate", body: `{"logoutOthers": true}`},
		{route: "POST /v1/session/rotate", body: `{"logoutOthers": true, "user": "{name}"}`},
	}
)

// limitedNode is a node with a limiter and store admission.
type limitedNode struct {
	handler  http.Handler
	store    *fake.Store
	limiter  tenant.Limiter
	sessions map[int]http.Header // the response to the login of each user
}

// newLimitedNode returns a node on which the users 0 to users-1 are logged in.
func newLimitedNode(t *testing.T, users int) *limitedNode {
	n := &limitedNode{store: fake.NewStore(memory.New(memory.Options{})), sessions: map[int]http.Header{}}
	t.Cleanup(func() { n.store.Close() })
	admitted := monitor.New(monitor.Options{
		Store: n.store, Probe: proto.NodeKey(proto.DefaultTenant, "probe"), Problems: health.New(zap.NewNop()),
	})
	t.Cleanup(admitted.Close)
	r := newRigOn(t, admitted, 1)
	r.api.AdmitWrite = admitted.AdmitWrite
	r.api.Service.Tenants.(only).Limiter = &n.limiter
	n.handler = r.api.Admin(nil)
	for user := range users {
		n.sessions[user] = n.send(loginRequest, user).Header()
	}
	return n
}

func (n *limitedNode) send(req sessionRequest, user int) *httptest.ResponseRecorder {
	session := n.sessions[user]
	fill := strings.NewReplacer("/v1/sessions/{id}", session.Get("Location"), "{name}", fmt.Sprint(user)).Replace
	method, path, _ := strings.Cut(fill(req.route), " ")
	request := httptest.NewRequest(method, path, strings.NewReader(fill(req.body)))
	if cookie, err := http.ParseSetCookie(session.Get(setCookieHeader)); err == nil {
		request.Header.Set(sessionHeader, cookie.Value)
	}
	if req.idempotencyKey != "" {
		request.Header.Set(keyHeader, req.idempotencyKey)
	}
	w := httptest.NewRecorder()
	n.handler.ServeHTTP(w, request)
	return w
}

// offer sends a request for each of count users, starting with first, within three seconds. It returns the number of
// failures.
func (n *limitedNode) offer(req sessionRequest, first, count int) int64 {
	var failed atomic.Int64
	var requests sync.WaitGroup
	for i := range count {
		time.Sleep(3 * time.Second / time.Duration(count))
		requests.Go(func() {
			if n.send(req, first+i).Code >= http.StatusBadRequest {
				failed.Add(1)
			}
		})
	}
	requests.Wait()
	return failed.Load()
}

// limits has a function that imposes each limit that a flood of 600 requests a second exceeds.
var limits = map[string]func(*limitedNode){
	"store admission": func(n *limitedNode) {
		n.store.Inject(fake.Get, fake.Delay(150*time.Millisecond))
		n.store.Inject(fake.Put|fake.Transact, fake.Delay(450*time.Millisecond))
	},
	"limits.rate": func(n *limitedNode) { n.limiter.SetLimits(tenant.Limits{Rate: 10}) },
	"limits.concurrent": func(n *limitedNode) {
		n.store.Inject(fake.Put|fake.Transact, fake.Delay(200*time.Millisecond))
		n.limiter.SetLimits(tenant.Limits{Concurrent: 10})
	},
}

const (
	floodSize   = 1800
	trickleSize = 10
)

// duringFlood checks that a limit refuses a part of the flood, and none of the requests that trickle in meanwhile.
func (n *limitedNode) duringFlood(t *testing.T, flood sessionRequest, firstUser int, trickles ...sessionRequest) {
	var offers sync.WaitGroup
	for i, req := range trickles {
		offers.Go(func() {
			if failed := n.offer(req, i*trickleSize, trickleSize); failed > 0 {
				t.Errorf("%v: %d of %d failed, want none", req, failed, trickleSize)
			}
		})
	}
	if n.offer(flood, firstUser, floodSize) == 0 {
		t.Errorf("%v: the whole flood succeeded, want it to reach the limit", flood)
	}
	offers.Wait()
}

func TestLogoutsPassEveryLimit(t *testing.T) {
	for name, impose := range limits {
		for _, body := range []string{loginRequest.body, "{}"} {
			flood := sessionRequest{route: loginRequest.route, body: body}
			t.Run(name+" "+flood.body, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					users := len(logoutRequests) * trickleSize
					n := newLimitedNode(t, users)
					impose(n)
					n.duringFlood(t, flood, users, logoutRequests...)
				})
			})
		}
	}
}

func TestFloodOfLogoutsStarvesNobody(t *testing.T) {
	testkit.Integration(t)
	for name, impose := range limits {
		for _, route := range []string{"DELETE /v1/session", "DELETE /v1/users/{name}/sessions"} {
			t.Run(name+" "+route, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					save := sessionRequest{route: "PATCH /v1/session", body: `{"a":1}`}
					n := newLimitedNode(t, 2*trickleSize+floodSize)
					impose(n)
					n.duringFlood(t, sessionRequest{route: route}, 2*trickleSize, loginRequest, save)
				})
			})
		}
	}
}
