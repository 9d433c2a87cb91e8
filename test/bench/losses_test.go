//go:build e2e && linux

package bench

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"text/tabwriter"
	"time"

	"klatch/internal/testkit/netns"
	"klatch/internal/testkit/testcluster"
	"klatch/test/applications"
)

// BenchmarkLosses counts the updates, logouts and OAuth grants that an application loses, on klatch and on its usual
// stores. It fails if any store loses something in a control, or if klatch loses what it promises to keep. It needs
// root. docs/reference/benchmarks.md describes the method.
func BenchmarkLosses(b *testing.B) {
	report := &lossReport{headers: map[string]string{}, rows: map[string][]string{}}
	b.Run("Redis", func(b *testing.B) {
		bridge := netns.NewBridge(b)
		store := startRedisHosts(b, bridge)
		store.settle()
		spring := applications.SpringWith(testcluster.Binary(b, "alternatives/java") + "/*")
		t := trial{b, "Redis", startPairs(b, bridge, store.env, applications.Express, djangoOnWSGI(), spring), report}
		t.races()
		t.failovers(store)
	})
	b.Run("PostgreSQL", func(b *testing.B) { // which has no failover of its own
		t := trial{b, "PostgreSQL", startPairs(b, netns.NewBridge(b), startDjangoDatabase(b), djangoOnWSGI()), report}
		t.races()
	})
	b.Run("klatch", func(b *testing.B) {
		bridge := netns.NewBridge(b)
		store := startKlatchHosts(b, bridge)
		pairs := startPairs(b, bridge, store.env, applications.Express, djangoOnWSGI(), applications.Spring)
		t := trial{b, "klatch", pairs, report}
		t.races()
		t.refresh("Token refresh, in a locked block", klatchKeeps, "/api?block=1", callsPerPage)
		t.failovers(store)
	})
	report.print(b)
}

// expectation says which stores must lose nothing in a scenario.
type expectation int

const (
	anyMayLose expectation = iota
	klatchKeeps
	control // no store may lose anything, or fail a request
)

// trial takes the applications of one store through the scenarios together.
type trial struct {
	b      *testing.B
	store  string
	pairs  []*serverPair
	report *lossReport
}

func (t trial) mustKeep(want expectation) bool {
	return want == control || (want == klatchKeeps && t.store == "klatch")
}

func (t trial) races() {
	t.race("Control: one update after another", control, func(u *user) {
		u.increment(0, "/app", "x", 0)
		u.increment(1, "/app", "x", 0)
	})
	t.race("Different attributes", klatchKeeps, atOnce("/app", "x", "y"))
	t.race("Same attribute", klatchKeeps, atOnce("/app", "x", "x"))
	t.race("Control: logout after a slow request", control, func(u *user) {
		u.slowRequest(0, func() {})
		u.logOut(1)
	})
	t.race("Logout during a slow request", klatchKeeps, func(u *user) {
		u.slowRequest(0, func() { u.logOut(1) })
	})
	t.refresh("Control: token refresh by one call", control, "/api", 1)
	t.refresh("Token refresh", anyMayLose, "/api", callsPerPage)
}

// atOnce increments an attribute on each server. Both requests take 100 ms between reading and changing the session.
func atOnce(path string, attributes ...string) func(*user) {
	return func(u *user) {
		var requests sync.WaitGroup
		for server, name := range attributes {
			requests.Go(func() { u.increment(server, path, name, 100*time.Millisecond) })
		}
		requests.Wait()
	}
}

func (t trial) race(name string, want expectation, act func(*user)) {
	users := t.logIn(50)
	startUsers(users, act).Wait()
	t.count(name, want, users)
}

// failovers ends with the crash, because the killed member stays down.
func (t trial) failovers(store replicatedStore) {
	t.failover("Control: no fault", control, store, func(*host) {})
	t.failover("Primary partitioned for 15 s", klatchKeeps, store, func(primary *host) {
		heal := store.partition(t.b, primary)
		time.Sleep(15 * time.Second)
		heal()
	})
	t.failover("Primary killed", klatchKeeps, store, func(primary *host) { primary.member.Kill() })
}

// failover injects a fault two seconds into 20 seconds of traffic. Each user sends a single request, so concurrency
// causes no loss, and no later write hides one.
func (t trial) failover(name string, want expectation, store replicatedStore, fault func(primary *host)) {
	users := t.logIn(200)
	primary := store.settle()
	traffic := startUsers(users, func(u *user) {
		server := u.number / 2 % 2
		if u.number%2 == 0 {
			u.increment(server, "/app", "x", 0)
		} else {
			u.logOut(server)
		}
	})
	time.Sleep(2 * time.Second)
	fault(primary)
	traffic.Wait()
	if replaced := store.settle() != primary; replaced != (want != control) {
		t.b.Errorf("%s: the primary was replaced: got %t, want %t", name, replaced, !replaced)
	}
	t.count(name, want, users)
}

// logIn returns count new users for each pair of servers.
func (t trial) logIn(count int) [][]*user {
	users := make([][]*user, len(t.pairs))
	for i, pair := range t.pairs {
		for number := range count {
			users[i] = append(users[i], &user{pair: pair, number: number, increments: map[string]int{}})
		}
		check(t.b, forEach(users[i], (*user).logIn))
	}
	return users
}

// startUsers lets a user of each application act every 100 ms, whether or not the earlier ones have finished.
func startUsers(users [][]*user, act func(*user)) *sync.WaitGroup {
	var acting sync.WaitGroup
	for _, u := range slices.Concat(users...) {
		acting.Go(func() {
			time.Sleep(time.Duration(u.number) * 100 * time.Millisecond)
			act(u)
		})
	}
	return &acting
}

// count compares the sessions with what their users were told, and reports the result.
func (t trial) count(scenario string, want expectation, users [][]*user) {
	const header = "updates lost\tlogouts undone\tin the browser\tslowest\tfailed requests"
	for i, pair := range t.pairs {
		testcluster.Eventually(t.b, func() error { return forEach(users[i], (*user).inspect) })
		got := losses{failures: map[string]int{}}
		for _, u := range users[i] {
			got.add(u)
		}
		name := pair.framework + " on " + t.store
		t.report.add(scenario, header, name+"\t"+got.String())
		t.b.Logf("%s, %s: %s", scenario, name, got)

		if got.updates+got.logouts == 0 || want == control && len(got.failures) > 0 {
			t.b.Errorf("%s, %s: requests failed: %v", scenario, name, got.failures)
		}
		if t.mustKeep(want) && got.lost+got.undone+got.undoneInBrowser > 0 {
			t.b.Errorf("%s, %s: got %s, want no loss", scenario, name, got)
		}
	}
	t.b.ReportMetric(0, "ns/op") // hides the duration
}

// losses is the result of one application in one scenario.
type losses struct {
	updates, logouts int            // that were acknowledged
	lost             int            // updates that the session lacks
	undone           int            // logouts after which the cookie of the login still works
	undoneInBrowser  int            // logouts after which the user's own browser is logged in
	failures         map[string]int // requests, by status
	slowest          time.Duration
}

func (l *losses) add(u *user) {
	for _, count := range u.increments {
		l.updates += count
	}
	l.lost += u.lost
	if u.loggedOut {
		l.logouts++
	}
	if u.oldCookieWorks {
		l.undone++
	}
	if u.browserLoggedIn {
		l.undoneInBrowser++
	}
	for _, kind := range u.failures {
		l.failures[kind]++
	}
	l.slowest = max(l.slowest, u.slowest)
}

func (l losses) String() string {
	share := func(part, total int) string {
		if total == 0 {
			return "-"
		}
		return fmt.Sprint(part, " of ", total)
	}
	var failures []string
	for _, kind := range slices.Sorted(maps.Keys(l.failures)) {
		failures = append(failures, fmt.Sprintf("%d (%s)", l.failures[kind], kind))
	}
	return fmt.Sprintf("%s\t%s\t%s\t%.1f s\t%s", share(l.lost, l.updates), share(l.undone, l.logouts),
		share(l.undoneInBrowser, l.logouts), l.slowest.Seconds(), cmp.Or(strings.Join(failures, ", "), "0"))
}

// lossReport groups the results of all stores by scenario.
type lossReport struct {
	scenarios []string
	headers   map[string]string
	rows      map[string][]string
}

func (r *lossReport) add(scenario, header, row string) {
	if r.rows[scenario] == nil {
		r.scenarios = append(r.scenarios, scenario)
		r.headers[scenario] = header
	}
	r.rows[scenario] = append(r.rows[scenario], row)
}

func (r *lossReport) print(b *testing.B) {
	table := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	for _, scenario := range r.scenarios {
		fmt.Fprintf(table, "\n%s\n", scenario)
		fmt.Fprintf(table, "\t\t%s\n", r.headers[scenario])
		for _, row := range slices.Sorted(slices.Values(r.rows[scenario])) {
			fmt.Fprintf(table, "\t%s\n", row)
		}
	}
	check(b, table.Flush())
}
