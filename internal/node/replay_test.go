package node_test

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"klatch/internal/config"
	"klatch/internal/sessiondb"
	"klatch/internal/sessiondb/journal"
	"klatch/internal/sessiondb/remember"
	"klatch/internal/sessiondb/replay"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/sessiondb/users"
	"klatch/internal/testkit"
	"klatch/internal/testkit/logouts"
	"klatch/proto"
	"klatch/store"
)

// lag returns a function that puts the store back to its present state, with the nodes' markers, and tells no node.
func (r *rig) lag() (promote func()) {
	ctx := r.t.Context()
	records := func() map[proto.Key][]byte {
		all := map[proto.Key][]byte{}
		noError(r.t, r.store.Snapshot(ctx, func(key proto.Key, value []byte, _ time.Time) error {
			if key.Kind != proto.KindNode || isMarker(value) {
				all[key] = value
			}
			return nil
		}))
		return all
	}
	before := records()
	time.Sleep(2 * time.Second)
	return func() {
		for key := range records() {
			noError(r.t, r.store.Delete(ctx, key, store.Any))
		}
		for key, value := range before {
			noError(r.t, second(r.store.Put(ctx, key, value, store.PutOptions{TTL: 24 * time.Hour})))
		}
	}
}

// isMarker recognizes a node's rollback marker by its value, because its key is hashed.
func isMarker(value []byte) bool { return second(strconv.ParseUint(string(value), 10, 64)) == nil }

func (c *machine) sessions() *sessiondb.Manager { return c.running().sessions }

func (c *machine) problems() string { return fmt.Sprint(c.running().problems.Now()) }

func (c *machine) awaitReplay() {
	c.rig.t.Helper()
	c.rig.await(30*time.Second, "the replay", func() bool { return strings.Contains(c.problems(), "has repeated") })
}

// restartAll leaves no node that knows a logout.
func (r *rig) restartAll() {
	for _, n := range r.nodes {
		if n.running() != nil {
			n.leave()
		}
	}
	r.start()
}

func (c *machine) wantLoggedIn(l logouts.Login, want bool) {
	c.rig.t.Helper()
	if err := l.Check(c.sessions(), want); err != nil {
		c.rig.t.Errorf("%s: %v", c.name, err)
	}
}

func forEachLogout(t *testing.T, test func(r *rig, kind logouts.Kind)) {
	t.Parallel()
	for _, kind := range logouts.All() {
		t.Run(kind.Name, func(t *testing.T) { inRig(t, 2, func(r *rig) { test(r, kind) }) })
	}
}

// Nobody asks for the session before all nodes have forgotten the logout.
func TestPeerReplaysLogoutOfCrashedNode(t *testing.T) {
	testkit.Exhaustive(t)
	forEachLogout(t, func(r *rig, kind logouts.Kind) {
		n1, n2 := r.nodes[0], r.nodes[1]
		ann, bob := logouts.LogIn(r.t, n1.sessions(), "ann"), logouts.LogIn(r.t, n1.sessions(), "bob")
		promote := r.lag()
		kind.End(r.t, n1.sessions(), ann)
		time.Sleep(time.Millisecond)
		n1.crash()
		time.Sleep(journal.Span - 10*time.Second)
		promote()
		n2.awaitReplay()
		r.restartAll()
		n1.wantLoggedIn(ann, false)
		n1.wantLoggedIn(bob, kind.Name != logouts.Everyone.Name)
	})
}

func TestNodesKeepLogoutBeforeTheyDetectTheRollback(t *testing.T) {
	forEachLogout(t, func(r *rig, kind logouts.Kind) {
		n1, n2 := r.nodes[0], r.nodes[1]
		ann := logouts.LogIn(r.t, n1.sessions(), "ann")
		promote := r.lag()
		kind.End(r.t, n1.sessions(), ann)
		time.Sleep(time.Second)
		promote()
		for _, n := range []*machine{n2, n1} {
			n.running().records.Reset() // or the cache would hide the rollback
			n.wantLoggedIn(ann, false)
			if problems := n.problems(); strings.Contains(problems, "back in time") {
				r.t.Errorf("%s has the problems %s, want the rollback to be undetected yet", n.name, problems)
			}
		}
	})
}

// Each node restarts in turn, so the last one has the logout only from a copy of a copy.
func TestRestartedNodesKeepLogoutBeforeTheyDetectTheRollback(t *testing.T) {
	forEachLogout(t, func(r *rig, kind logouts.Kind) {
		n1, n2 := r.nodes[0], r.nodes[1]
		ann, bob := logouts.LogIn(r.t, n1.sessions(), "ann"), logouts.LogIn(r.t, n1.sessions(), "bob")
		promote := r.lag()
		kind.End(r.t, n1.sessions(), ann)
		time.Sleep(time.Second)
		for _, n := range []*machine{n2, n1} {
			n.leave()
			n.start()
			r.awaitWhole(time.Minute)
		}
		promote()
		for _, n := range []*machine{n2, n1} {
			n.running().records.Reset()
			n.wantLoggedIn(ann, false)
			n.wantLoggedIn(bob, kind.Name != logouts.Everyone.Name)
		}
	})
}

// The rollback is too short to reach a marker, and the driver reports no failover.
func TestRequestForRevivedSessionRevealsRollback(t *testing.T) {
	t.Parallel()
	inRig(t, 1, func(r *rig) {
		n := r.nodes[0]
		ann, bob := logouts.LogIn(r.t, n.sessions(), "ann"), logouts.LogIn(r.t, n.sessions(), "bob")
		before := r.records()
		noError(r.t, second(n.sessions().Delete(r.t.Context(), ann.ID)))
		noError(r.t, second(n.sessions().Delete(r.t.Context(), bob.ID)))
		for key, value := range before {
			noError(r.t, second(r.store.Put(r.t.Context(), key, []byte(value), store.PutOptions{TTL: time.Hour})))
		}
		n.wantLoggedIn(ann, false)
		n.awaitReplay()
		r.restartAll()
		n.wantLoggedIn(bob, false)
	})
}

// Ann logs in again between the rollback and the replay, on a node that has started since her logout.
func TestReplaySparesLaterLogin(t *testing.T) {
	forEachLogout(t, func(r *rig, kind logouts.Kind) {
		n1, n2 := r.nodes[0], r.nodes[1]
		ann := logouts.LogIn(r.t, n1.sessions(), "ann")
		promote := r.lag()
		kind.End(r.t, n1.sessions(), ann)
		n2.leave()
		n2.start()
		r.awaitWhole(30 * time.Second)
		logouts.LogIn(r.t, n2.sessions(), "bob")
		promote()
		n2.running().records.Reset()
		later := logouts.LogIn(r.t, n2.sessions(), "ann")
		n1.awaitReplay()
		noError(r.t, replay.Of(n1.sessions().Scope).Run(r.t.Context())) // a second replay changes nothing
		time.Sleep(time.Second)
		for _, n := range []*machine{n2, n1} {
			n.wantLoggedIn(ann, false)
			n.wantLoggedIn(later, true)
		}
	})
}

func TestReplayedRevocationSparesOtherApplications(t *testing.T) {
	t.Parallel()
	inRig(t, 2, func(r *rig) {
		in := func(n *machine, name string) *sessiondb.Manager {
			application, err := rules.NewApplication(name)
			noError(r.t, err)
			return n.sessions().For(application)
		}
		n1, n2 := r.nodes[0], r.nodes[1]
		shop, blog := logouts.LogIn(r.t, in(n1, "shop"), "1"), logouts.LogIn(r.t, in(n1, "blog"), "1")
		const token = "a-remember-token-of-the-shop"
		noError(r.t, remember.Of(in(n1, "shop")).Issue(r.t.Context(), shop.ID, "", token, time.Hour))
		promote := r.lag()
		noError(r.t, second(users.Of(in(n1, "shop").Scope).LogoutUser(r.t.Context(), "1")))
		time.Sleep(time.Millisecond)
		n1.crash()
		promote()
		n2.awaitReplay()
		r.restartAll()
		n1.wantLoggedIn(shop, false)
		n1.wantLoggedIn(blog, true)
		if user, _, err := remember.Of(in(n1, "shop")).Check(r.t.Context(), token); err == nil {
			r.t.Errorf("the token logs %s in, want it ended", user)
		}
	})
}

// The standby is promoted after an hour, and refuses writes at first.
func TestReplayOutlastsAnOutage(t *testing.T) {
	testkit.Exhaustive(t)
	t.Parallel()
	inRig(t, 1, func(r *rig) {
		n := r.nodes[0]
		ann := logouts.LogIn(r.t, n.sessions(), "ann")
		promote := r.lag()
		noError(r.t, second(n.sessions().Delete(r.t.Context(), ann.ID)))
		n.faults.disconnect(false)
		time.Sleep(time.Hour)
		promote()
		n.faults.failPuts(func(key proto.Key) error {
			if key.Kind == proto.KindSession {
				return store.ErrUnavailable
			}
			return nil
		})
		n.faults.set(0, 0, false)
		time.Sleep(2 * journal.Span)
		if problems := n.problems(); !strings.Contains(problems, "has yet to repeat the logouts") {
			r.t.Errorf("problems = %s, want an unfinished replay", problems)
		}
		if ann.Check(n.sessions(), true) == nil {
			r.t.Error("the session is served, want an error")
		}
		n.faults.failPuts(nil)
		time.Sleep(time.Minute)
		if problems := n.problems(); strings.Contains(problems, "back in time") {
			r.t.Errorf("problems = %s, want the warning to have ended", problems)
		}
		r.restartAll()
		n.wantLoggedIn(ann, false)
	})
}

func TestStatusSaysHowFarBackTheReplayReaches(t *testing.T) {
	t.Parallel()
	small := func(c *config.Config) { c.Near.MaxBytes = 1 << 20 } // 1,000 logouts
	inConfiguredRig(t, 1, small, func(r *rig) {
		n := r.nodes[0]
		var logins []logouts.Login
		for range 1001 {
			logins = append(logins, logouts.LogIn(r.t, n.sessions(), ""))
		}
		promote := r.lag()
		forgotten := time.Now().UTC().Format(time.RFC3339)
		for _, l := range logins {
			noError(r.t, second(n.sessions().Delete(r.t.Context(), l.ID)))
			time.Sleep(10 * time.Millisecond)
		}
		promote()
		n.awaitReplay()
		if want := "since " + forgotten + ", and had too little memory"; !strings.Contains(n.problems(), want) {
			r.t.Errorf("problems = %s, want %q in them", n.problems(), want)
		}
		r.restartAll()
		for i, l := range logins {
			n.wantLoggedIn(l, i == 0)
		}
	})
}
