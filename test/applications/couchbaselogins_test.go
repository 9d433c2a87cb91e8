//go:build e2e

package applications

import (
	"math"
	"net/http"
	"testing"
	"time"

	"klatch/internal/testkit/testcluster"
	"klatch/proto"
)

// TestScenariosOnCouchbaseWaitForFewWrites counts the durable writes that web requests wait for, one after another.
func TestScenariosOnCouchbaseWaitForFewWrites(t *testing.T) {
	const transaction = 3
	for _, application := range []Application{Django, Express} {
		t.Run(application.Name, func(t *testing.T) {
			application.Balancer = "haproxy"
			couchbase := testcluster.StartCouchbaseCluster(t, 1, 0)
			s := &site{application: application, mode: "non-sticky"}
			s.start(t, map[string]string{
				"store.url": couchbase.URL, "store.user": "Administrator", "store.password": "password",
			})
			login := transaction
			if application.Name == Django.Name {
				login += transaction // cycle_key() ends the old key at once, before the view names the user
			}
			for _, c := range []struct {
				name    string
				browser func(*testing.T) browser
				send    func(browser)
				want    int
			}{
				{"a guest's login", s.visit, func(b browser) { b.login(s.newUser()) }, login},
				{"a login and a save", s.visit, func(b browser) {
					b.login(s.newUser()).do("PUT /app?name=x&value=y")
				}, login + 1},
				{"a logout", s.login, func(b browser) { b.try("POST /logout").want(t, http.StatusOK) }, 2},
			} {
				// On a slow machine, unrelated writes can add to the count, so take the lowest.
				got := math.MaxInt
				for try := 0; try < 5 && got > c.want; try++ {
					b := c.browser(t)
					couchbase.Control("delay-writes 200ms")
					c.send(b)
					got = min(got, writesInTurn(couchbase.Writes(), time.Now()))
					couchbase.Control("delay-writes 0s")
				}
				if got == 0 || got > c.want {
					t.Errorf("%s waits for %d writes in turn, want 1 to %d", c.name, got, c.want)
				}
				t.Logf("%s: %d", c.name, got)
			}
		})
	}
}

// writesInTurn returns the length of the longest series of durable writes for sessions, in which each has arrived after
// the previous one was applied, and the last was applied before end.
func writesInTurn(writes []testcluster.CouchbaseWrite, end time.Time) (n int) {
	var previous time.Time
	for _, w := range writes {
		key, _ := proto.ParseKey(w.Key) // a key that is not klatch's has no kind
		forSessions := key.Kind == proto.KindSession || key.Kind == proto.KindUser || key.Kind == proto.KindCommit
		if forSessions && w.Durable && w.Arrived.After(previous) && w.Applied.Before(end) {
			previous = w.Applied
			n++
		}
	}
	return n
}
