//go:build e2e

package applications

import (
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

// histories selects a kind of generated histories, and the rule by which they are judged.
type histories struct {
	without     []serialtest.Op
	lockedForms bool // the forms go to a locked path, and no request undoes their changes
	rotations   bool // any two requests overlap only across a rotation
	noLogins    bool // for the strict tenant, which refuses a user's second session

	byAttribute *serialtest.ByAttribute // nil if all states must be serial
}

// Random handlers in random overlaps store only sessions that they could have produced one at a time. Unlike
// on a stock store, no successful action loses a change.
func testGeneratedHistories(t *testing.T, s *site, in integration, kind histories) {
	got := kind.run(t, s, in)
	wantSome(t, "requests that ran alone", got.Lone, true)
	wantSome(t, "locked changes that overlapped another request", got.Locked, kind.lockedForms)
	wantSome(t, "merges", got.Merged, in.merges())
	wantSome(t, "lost changes", got.Lost, in.stock())
}

// Spring Session stores exactly the sessions that it would on Redis, except for the unchanged object that is put back,
// and for the changes of actions and under the lock. Under strict and across a rotation, it stores only serial ones,
// like all other integrations.
func testSpringSessionHistories(t *testing.T, s *site, in integration) {
	rule := &serialtest.ByAttribute{SkipsUnchanged: true, DeleteReads: in.application.onWebFlux()}
	t.Run("Generated", func(t *testing.T) {
		got := histories{byAttribute: rule, without: []serialtest.Op{serialtest.Rotate}}.run(t, s, in)
		wantSome(t, "states with write skew", got.Skewed, true)
		wantSome(t, "saves that lost to an action's change", got.Protected, true)
	})
	t.Run("GeneratedWithLocks", func(t *testing.T) {
		kind := histories{byAttribute: rule, without: []serialtest.Op{serialtest.Rotate}, lockedForms: true}
		got := kind.run(t, s, in)
		wantSome(t, "saves that lost to a locked change", got.Protected, true)
	})
	t.Run("GeneratedWithSomeRotations", func(t *testing.T) { histories{byAttribute: rule}.run(t, s, in) })
	t.Run("GeneratedAcrossRotations", func(t *testing.T) {
		testGeneratedHistories(t, s, in, histories{rotations: true})
	})
	t.Run("GeneratedStrict", func(t *testing.T) {
		s.useStrictTenant(t)
		testGeneratedHistories(t, s, in, histories{noLogins: true})
	})
}

// TestOverlapsSpringSessionOnRedis is a control. It shows that the zero [serialtest.ByAttribute] describes the real
// repository, and that the histories find its write skew.
func TestOverlapsSpringSessionOnRedis(t *testing.T) {
	for _, stack := range []string{Jetty.Name, WebFlux.Name} {
		t.Run(stack, func(t *testing.T) {
			in := integration{SpringSessionOnRedis(stack), "non-sticky", "redis"}
			s := startAlone(t, in.application, "REDIS_URL=redis://"+testcluster.StartRedis(t).Address)
			s.servers = slices.Repeat(s.servers, observer+1)
			kind := histories{
				byAttribute: &serialtest.ByAttribute{},
				without:     []serialtest.Op{serialtest.Rotate}, // beside which requests fail with 500
			}
			got := kind.run(t, s, in)
			wantSome(t, "states with write skew", got.Skewed, true)
			wantSome(t, "lost changes", got.Lost, true)
		})
	}
}

// wantSome checks whether a count over all histories is above zero.
func wantSome(t *testing.T, what string, count int, want bool) {
	t.Helper()
	if want && *seeds < 100 {
		return // too few to be sure of each case
	}
	if (count > 0) != want {
		t.Errorf("got %d %s, want any: %t", count, what, want)
	}
}

// run runs the histories of all seeds. It returns their sums, and logs how many responses had each status.
func (kind histories) run(t *testing.T, s *site, in integration) (total serialtest.Result) {
	statuses := map[int]int{}
	failed := 0
	for seed := *firstSeed; seed < *firstSeed+*seeds; seed++ {
		store := &historyStore{sharesObjects: in.sharesObjects(), statuses: statuses, rotation: "rotate"}
		store.user = fmt.Sprint(1 + seed%999)
		store.emptyIsNone = in.onlyDict()
		store.savesByFlush = in.sharesObjects() || in.application.Name == Jetty.Name
		logsIn := seed%3 == 0 && !kind.noLogins
		if logsIn {
			store.rotation = "login"
		}
		history := kind.generate(seed, in, logsIn)
		store.browser = s.visitWith(t, history.Initial)
		result, err := kind.judge(history, store)
		if err != nil {
			t.Errorf("seed %d: %v\nservers, in the order in which the requests began: %v", seed, err, store.servers)
			failed++
		}
		total.Add(result)
	}
	t.Logf("%d of %d histories failed; %+v, responses %v", failed, *seeds, total, statuses)
	return total
}

func (kind histories) generate(seed uint64, in integration, logsIn bool) serialtest.History {
	without := slices.Clone(kind.without)
	if in.onlyDict() {
		without = append(without, serialtest.Save)
	}
	if logsIn {
		without = append(without, serialtest.Clear) // which would be a logout
	}
	if kind.lockedForms && in.onlyDict() {
		without = append(without, serialtest.Clear) // which starts a new session, and so may replace anything
	}
	history := serialtest.Generate(seed, without...)
	if in.application.Name == Jetty.Name && kind.byAttribute != nil { // which has to know each save that takes place
		history = history.WithOneSave(seed)
	}
	if kind.lockedForms {
		history = history.WithLockedForms(seed)
	}
	if kind.rotations {
		history = history.WithRotations(seed)
	}
	history.Actions = serialtest.Actions{Protected: !in.stock(), EmptyEnds: in.onlyDict()}
	history.MergesObjects = in.sharesObjects()
	return history
}

func (kind histories) judge(history serialtest.History, store serialtest.Store) (serialtest.Result, error) {
	if kind.byAttribute != nil {
		return history.RunByAttribute(store, *kind.byAttribute)
	}
	return history.Run(store)
}

// historyStore is a [serialtest.Store] that sends one browser's requests to two servers.
type historyStore struct {
	browser       browser
	sharesObjects bool
	emptyIsNone   bool
	savesByFlush  bool   // an explicit save sends the headers, so the response cannot report a later refusal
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
	flushed bool
	failed  bool              // its response is an error
	waiting []*historySession // requests that end after this one
}

func (s *historySession) Save() bool {
	s.flushed = s.store.savesByFlush
	return s.remote.Save()
}

func (s *historySession) Succeeded() bool { return !s.failed && !s.refused && !s.flushed }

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
	status := s.finish().want(s.t, want...).status
	s.store.statuses[status]++
	s.failed = status != s.status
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
