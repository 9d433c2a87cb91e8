//go:build e2e

package applications

import (
	"errors"
	"flag"
	"fmt"
	"net/http"
	"slices"
	"testing"

	"klatch/internal/testkit/serialtest"
	"klatch/internal/testkit/testcluster"
)

var (
	firstSeed = flag.Uint64("overlaps.seed", 1, "the first seed of the generated histories")
	seeds     = flag.Uint64("overlaps.runs", 100, "how many histories each integration runs")
)

// Random handlers in random overlaps store only sessions that they could have produced one at a time. With
// lockForms, the forms go to a locked path, and no request undoes their changes.
func testGeneratedHistories(t *testing.T, s *site, in integration, lockForms bool) {
	var failed, lone, merged, locked int
	statuses := map[int]int{}
	for seed := *firstSeed; seed < *firstSeed+*seeds; seed++ {
		store := &historyStore{sharesObjects: in.sharesObjects(), statuses: statuses, rotation: "rotate"}
		store.user = fmt.Sprint(1 + seed%999)
		store.emptyIsNone = in.onlyDict()
		var without []serialtest.Op
		if in.onlyDict() {
			without = append(without, serialtest.Save)
		}
		if seed%3 == 0 {
			store.rotation = "login"
			without = append(without, serialtest.Clear) // which would be a logout
		}
		if lockForms && in.onlyDict() {
			without = append(without, serialtest.Clear) // which starts a new session, and so may replace anything
		}
		history := serialtest.Generate(seed, without...)
		if lockForms {
			history = history.WithLockedForms(seed)
		}
		store.browser = s.visitWith(t, history.Initial)
		result, err := history.Run(store)
		if err != nil {
			t.Errorf("seed %d: %v\nservers, in the order in which the requests began: %v", seed, err, store.servers)
			failed++
		}
		lone += result.Lone
		merged += result.Merged
		locked += result.Locked
	}
	t.Logf("%d of %d histories failed; %d lone requests, %d merges, %d locked changes, responses %v",
		failed, *seeds, lone, merged, locked, statuses)

	if *seeds < 100 {
		return // too few to be sure of each case
	}
	if lone == 0 {
		t.Error("no request ran alone, want some")
	}
	if lockForms && locked == 0 {
		t.Error("no locked change overlapped another request, want some")
	}
	if got, want := merged > 0, in.merges(); got != want {
		t.Errorf("got %d merges, want any: %t", merged, want)
	}
}

// TestOverlapsSpringSessionOnRedis is a control. Spring Session on Redis merges the attributes that a request has
// written, whatever it has read, so the histories must find sessions that no order of requests produces.
func TestOverlapsSpringSessionOnRedis(t *testing.T) {
	for _, stack := range []string{Jetty.Name, WebFlux.Name} {
		t.Run(stack, func(t *testing.T) {
			s := startAlone(t, SpringSessionOnRedis(stack), "REDIS_URL=redis://"+testcluster.StartRedis(t).Address)
			s.servers = slices.Repeat(s.servers, observer+1)
			const histories = 100
			unreachable := 0
			for seed := range uint64(histories) {
				history := serialtest.Generate(seed, serialtest.Rotate) // beside which requests fail with 500
				store := &historyStore{browser: s.visitWith(t, history.Initial), statuses: map[int]int{}}
				_, err := history.Run(withoutEdits{store})
				if errors.Is(err, serialtest.ErrUnreachable) {
					unreachable++
				} else if err != nil {
					t.Errorf("seed %d: %v", seed, err)
				}
			}
			t.Logf("%d of %d histories stored an unreachable session", unreachable, histories)
			if unreachable == 0 {
				t.Error("want some")
			}
		})
	}
}

// withoutEdits makes handlers assign an object instead of changing it in place.
type withoutEdits struct{ serialtest.Store }

func (s withoutEdits) Begin(request serialtest.Request) serialtest.Session {
	if session := s.Store.Begin(request); session != nil {
		return struct{ serialtest.Session }{session}
	}
	return nil
}

// historyStore is a [serialtest.Store] that sends one browser's requests to two servers.
type historyStore struct {
	browser       browser
	sharesObjects bool
	emptyIsNone   bool
	rotation      string // the command for a rotation
	user          string

	servers  []int              // of the requests so far
	writers  [2]*historySession // the request that writes in each JVM, if any
	earlier  []browser          // with the cookies from before and after each rotation
	rotating int                // requests that may have ended the old ID, and have not yet sent the new one
	statuses map[int]int        // counts the responses
}

// Begin lets the servers take turns. Requests in one JVM share their objects, as without klatch, so two that write
// never overlap there. One that only reads does, since it may save or refresh what another is working on.
func (s *historyStore) Begin(request serialtest.Request) serialtest.Session {
	server := len(s.servers) % 2
	writesInJVM := s.sharesObjects && (request.Locked || !request.ReadOnly())
	if writesInJVM {
		if s.writers[server] != nil {
			server = 1 - server
		}
		if s.writers[server] != nil {
			return nil
		}
	}
	path := "/remote"
	if request.Locked {
		path = "/locked/remote"
	}
	r := s.browser.at(server).remoteAt(request.Method, path, request.Status)
	if !r.found {
		r.finish()
		return nil
	}
	s.servers = append(s.servers, server)
	session := &historySession{remote: r, store: s, server: server}
	if writesInJVM {
		s.writers[server] = session
	}
	return session
}

func (s *historyStore) Stored() (states []serialtest.State) {
	for i, b := range append([]browser{s.browser}, s.earlier...) {
		if state := b.stored(); state != nil {
			states = append(states, state)
		} else if i == 0 && s.emptyIsNone && s.rotating == 0 {
			states = append(states, serialtest.State{})
		}
	}
	return states
}

// historySession is a [serialtest.Session].
type historySession struct {
	*remote
	store   *historyStore
	server  int
	rotated bool
	waiting []*historySession // requests that end after this one
}

func (s *historySession) Rotate() bool {
	if !s.rotated {
		s.store.rotating++
	}
	s.rotated = true
	s.store.earlier = append(s.store.earlier, s.store.browser.clone())
	s.run(s.store.rotation, s.store.user)
	return !s.refused
}

// End makes one exception. Tomcat cannot tell who has changed an object that two requests hold, so a request that has
// only read the object would save the other's unfinished work. Such a request ends after the other.
func (s *historySession) End() {
	writer := s.store.writers[s.server]
	if writer != nil && writer != s && slices.ContainsFunc(s.objects, writer.holds) {
		writer.waiting = append(writer.waiting, s)
		return
	}

	want := []int{s.status, http.StatusConflict}
	if len(s.store.earlier) > 0 {
		// A rotation may have ended the session. Django then responds with 400, and scs with 404.
		want = append(want, http.StatusBadRequest, http.StatusNotFound)
		if s.store.sharesObjects {
			want = append(want, 0) // Tomcat cuts the response, if it has sent the headers
		}
	}
	s.store.statuses[s.finish().want(s.t, want...).status]++
	if writer == s {
		s.store.writers[s.server] = nil
	}
	if s.rotated {
		s.store.rotating--
		s.store.earlier = append(s.store.earlier, s.store.browser.clone())
	}
	for _, reader := range s.waiting {
		reader.End()
	}
}
