//go:build e2e && linux

package bench

import (
	"fmt"
	"net/http"
	"sync"
)

const callsPerPage = 6

// refresh lets each user open a page whose calls of path all find an expired OAuth token. A user has lost the grant if
// the next refresh fails too.
func (t trial) refresh(scenario string, want expectation, path string, calls int) {
	const header = "refreshes\tfailed calls\tgrants lost"
	for i, users := range t.logIn(50) {
		pair := t.pairs[i]
		for _, u := range users {
			u.expireTokens("?refresh=" + pair.provider.Grant(t.b))
		}
		before := pair.provider.Refreshes(t.b)
		failed := countFailures(users, func(u *user) { u.callAPI(path, calls) })
		refreshes := pair.provider.Refreshes(t.b) - before
		for _, u := range users {
			u.expireTokens("")
		}
		lost := countFailures(users, func(u *user) { u.callAPI(path, 1) })

		name := pair.framework + " on " + t.store
		got := fmt.Sprintf("%d\t%d of %d\t%d of %d", refreshes, failed, calls*len(users), lost, len(users))
		t.report.add(scenario, header, name+"\t"+got)
		t.b.Logf("%s, %s: %s", scenario, name, got)
		if t.mustKeep(want) && (refreshes != len(users) || failed+lost > 0) {
			t.b.Errorf("%s, %s: got %s, want one refresh per user and no failure", scenario, name, got)
		}
	}
}

// countFailures lets the users act, and returns how many of those requests have failed.
func countFailures(users []*user, act func(*user)) (count int) {
	for _, u := range users {
		u.failures = nil
	}
	startUsers([][]*user{users}, act).Wait()
	for _, u := range users {
		count += len(u.failures)
	}
	return count
}

func (u *user) expireTokens(query string) {
	u.request(0, http.MethodPut, "/tokens"+query, func() {})
}

// callAPI makes parallel calls, which alternate between the servers.
func (u *user) callAPI(path string, calls int) {
	var requests sync.WaitGroup
	for i := range calls {
		requests.Go(func() { u.request(i%2, http.MethodGet, path, func() {}) })
	}
	requests.Wait()
}
