package node

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"klatch/internal/document"
	"klatch/internal/sessiondb"
	"klatch/internal/telemetry/health"
	"klatch/internal/tenant"
	"klatch/internal/testkit"
	"klatch/internal/testkit/logouts"
	"klatch/proto"
)

func TestNodesDropCachedStateAfterFailoverToLaggingStandby(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	p := startReplicatedPostgres(t)
	writer, ctx := p.nodes[0], t.Context()
	kept, err := writer.Sessions().Create(ctx, sessiondb.Draft{})
	noError(t, err)
	noError(t, setCart(ctx, writer, kept.ID(), "old"))
	p.letStandbyLag(t)

	noError(t, setCart(ctx, writer, kept.ID(), "lost"))
	_, _, err = writer.Documents().Put(ctx, "lost", document.Draft{}, document.Condition{})
	noError(t, err)
	_, err = writer.tenants.Put(ctx, tenant.Condition{}, tenant.Draft{Name: "lost"})
	noError(t, err)
	var epoch uint64
	for _, n := range p.nodes {
		_, err = n.Sessions().Load(ctx, kept.ID(), sessiondb.LoadOptions{Level: sessiondb.Latest})
		noError(t, err)
		_, err = n.Documents().Get(ctx, "lost", document.ReadOptions{})
		noError(t, err)
		_, err = n.tenants.Get(ctx, "lost")
		noError(t, err)
		epoch, err = n.purges.Current(ctx, proto.DefaultTenant)
		noError(t, err)
	}
	p.primary.Stop()
	noError(t, p.standby.Restart())
	_, err = p.standby.Exec("postgres", "SELECT pg_promote()")
	noError(t, err)

	promoted := time.Now()
	for _, n := range p.nodes {
		awaitProblem(t, n, health.StoreRolledBack, true)
	}
	t.Logf("all nodes warned %s after the promotion", time.Since(promoted))
	for _, n := range p.nodes {
		awaitProblem(t, n, health.StoreDown, false)
		s, err := n.Sessions().Load(ctx, kept.ID(), sessiondb.LoadOptions{Level: sessiondb.Local})
		noError(t, err)
		if cart, _ := s.Get("cart"); string(cart.Data) != "old" {
			t.Errorf("%s: cart = %q, want old", n.Name(), cart.Data)
		}
		if _, err := n.Documents().Get(ctx, "lost", document.ReadOptions{}); !errors.Is(err, document.ErrNotFound) {
			t.Errorf("%s: Get(lost document) = %v, want ErrNotFound", n.Name(), err)
		}
		testkit.Eventually(t, 30*time.Second, func() error {
			if n.tenants.Named("lost") != nil {
				return errors.New("the lost tenant is still served")
			}
			_, err := n.purges.Latest(ctx, proto.DefaultTenant)
			return err
		})
		if n.purges.Alive(proto.DefaultTenant, epoch) {
			t.Errorf("%s: an object from before the rollback is valid, want it purged", n.Name())
		}
	}
}

// letStandbyLag stops the standby once it has all writes so far.
func (p replicatedPostgres) letStandbyLag(t *testing.T) {
	t.Helper()
	lsn, err := p.primary.Exec("postgres", "SELECT pg_current_wal_lsn()")
	noError(t, err)
	testkit.Eventually(t, 30*time.Second, func() error {
		_, err := p.standby.Exec("postgres", fmt.Sprintf("SELECT 1 / (pg_last_wal_replay_lsn() >= '%s')::int", lsn))
		return err
	})
	p.standby.Stop()
}

// The node that has served the logouts is gone by the time of the promotion.
func TestLogoutsSurviveFailoverToLaggingStandby(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	p := startReplicatedPostgres(t)
	writer, survivor := p.nodes[0], p.nodes[1]
	kinds := logouts.All()
	managers := func(n *Node) (all []*sessiondb.Manager) {
		for _, kind := range kinds {
			space := proto.DefaultTenant
			if kind.Name == logouts.Everyone.Name {
				space = "other"
			}
			all = append(all, n.Sessions().ForTenant(space, sessiondb.Settings(*n.Sessions().Settings)))
		}
		return all
	}
	var logins []logouts.Login
	for _, m := range managers(writer) {
		logins = append(logins, logouts.LogIn(t, m, ""))
	}
	bystander := logouts.LogIn(t, writer.Sessions(), "")
	p.letStandbyLag(t)
	for i, m := range managers(writer) {
		kinds[i].End(t, m, logins[i])
	}
	testkit.WaitFor(t, 30*time.Second, "the peer to know all logouts", func() bool {
		return len(survivor.Sessions().Sessions.Logouts.All()) >= len(writer.Sessions().Sessions.Logouts.All())
	})
	noError(t, writer.Close())
	p.primary.Stop()
	noError(t, p.standby.Restart())
	_, err := p.standby.Exec("postgres", "SELECT pg_promote()")
	noError(t, err)
	promoted := time.Now()

	// Half of the sessions are requested from the moment of the promotion. The others are left to the replay.
	for i, m := range managers(survivor) {
		if i%2 == 1 {
			continue
		}
		testkit.Eventually(t, 30*time.Second, func() error {
			if logins[i].Check(m, true) == nil {
				t.Fatalf("%s: the session is served again", kinds[i].Name)
			}
			return logins[i].Check(m, false)
		})
	}
	testkit.WaitFor(t, 30*time.Second, "the replay", func() bool {
		return strings.Contains(fmt.Sprint(survivor.problems.Now()), "has repeated the logouts")
	})
	t.Logf("the logouts were repeated %s after the promotion", time.Since(promoted))
	survivor.Sessions().Sessions.Logouts.Clear() // from here on, only the store keeps the users out
	survivor.rollbacks.Drop()
	for i, m := range managers(survivor) {
		if err := logins[i].Check(m, false); err != nil {
			t.Errorf("%s: %v", kinds[i].Name, err)
		}
	}
	noError(t, bystander.Check(survivor.Sessions(), true))
}

func TestNodesDoNotWarnAfterSynchronousFailover(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	p := startReplicatedPostgres(t)
	noError(t, p.primary.Synchronous())
	write := func(n *Node) error {
		_, _, err := n.Documents().Put(t.Context(), "d", document.Draft{}, document.Condition{})
		return err
	}
	var barriers []uint64
	for _, n := range p.nodes {
		noError(t, write(n))
		barriers = append(barriers, n.records.Stats().Barriers)
	}
	p.primary.Stop()
	_, err := p.standby.Exec("postgres", "SELECT pg_promote()")
	noError(t, err)
	for i, n := range p.nodes {
		testkit.Eventually(t, 30*time.Second, func() error {
			if stats := n.records.Stats(); stats.Barriers == barriers[i] || stats.Entries > 0 {
				return fmt.Errorf("%s: cache = %+v, want it reset", n.Name(), stats)
			}
			return nil
		})
	}
	for _, n := range p.nodes {
		testkit.Eventually(t, 30*time.Second, func() error { return write(n) })
		if got := n.rollbacks.count.Load(); got != 0 {
			t.Errorf("%s: %d rollbacks, want 0", n.Name(), got)
		}
	}
}
