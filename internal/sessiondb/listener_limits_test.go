package sessiondb

import (
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/zap"

	"klatch/internal/budget"
	"klatch/internal/record"
	"klatch/internal/record/quota"
	"klatch/internal/sessiondb/listeners"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/telemetry/health"
	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store"
)

// limit gives the first node a quota for sessions. The caller must close its meter.
func (n *nodes) limit(bytes int64) *health.Problems {
	m, problems := n.all[0], health.New(zap.NewNop())
	m.Records.Quotas = quota.New(quota.Options{Store: n.store, Class: m.Records.Class, Problems: problems})
	m.Records.Quotas.SetTrimmer(listeners.Trimmer(m.Sessions))
	m.Records.Quotas.SetLimits(proto.DefaultTenant, "default", quota.Limits{Sessions: bytes})
	return problems
}

func (n *nodes) expectStored(kind proto.Kind, limit int) {
	n.t.Helper()
	bytes := 0
	prefix := proto.Key{Tenant: proto.DefaultTenant, Kind: kind}
	n.succeed(nil, store.List(n.t.Context(), n.store, prefix, func(_ proto.Key, r store.Record) error {
		bytes += len(r.Value)
		return nil
	}))
	if bytes > limit {
		n.t.Fatalf("the %s records have %d bytes, want at most %d", kind, bytes, limit)
	}
}

func TestListenerWithoutConsumerLosesTheOldest(t *testing.T) {
	const limit, sessions = 20_000, 500
	for _, end := range []string{"logout", "expiry", "expiry without a timer"} {
		onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
			m, problems := n.all[0], n.limit(limit)
			defer m.Records.Quotas.Close()
			if end == "expiry without a timer" {
				stopBackground(m)
			}
			var ids []string
			for range sessions {
				s := n.createListened(Draft{Idle: time.Second, Attributes: withStep(strings.Repeat("x", 500))})
				if end == "logout" {
					n.succeed(m.Delete(t.Context(), s.ID()))
				}
				ids = append(ids, s.ID())
				time.Sleep(5 * time.Second)
			}
			if !problems.Has(health.QuotaFull) {
				t.Errorf("%s: no warning, want quota-full", end)
			}
			time.Sleep(3 * rules.TTLSlack)
			n.expectStored(proto.KindSession, limit)
			n.expectStored(proto.KindNotice, limit)
			got := n.consume()
			for _, id := range ids[sessions-max(len(got), 20):] {
				if got[id] == "" {
					t.Fatalf("%s: received %d sessions, want the newest, and at least 20", end, len(got))
				}
			}
		})
	}
}

func TestRevokedSessionsStayWithinTheQuota(t *testing.T) {
	const limit = 1 << 20
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		m := n.all[0]
		n.limit(limit)
		defer m.Records.Quotas.Close()
		for range 30 {
			n.succeed(m.Create(t.Context(), Draft{User: "ann", Attributes: withStep(strings.Repeat("x", 400_000))}))
			n.logoutUser(0, "ann")
			time.Sleep(1100 * time.Millisecond)
			n.expectStored(proto.KindSession, limit)
		}
	})
}

func TestRevokedSessionsDoNotDisplaceNotices(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		m := n.all[0]
		n.limit(1 << 20)
		defer m.Records.Quotas.Close()
		s := n.createListened(Draft{})
		n.succeed(m.Delete(t.Context(), s.ID()))
		for range 4 {
			time.Sleep(time.Second)
			n.succeed(m.Create(t.Context(), Draft{User: "ann", Attributes: withStep(strings.Repeat("x", 400_000))}))
			n.logoutUser(0, "ann")
		}
		time.Sleep(time.Second)
		n.expectEnded("after the revocations", map[string]string{s.ID(): ""})
	})
}

func TestOneSessionDoesNotFillTheQueue(t *testing.T) {
	draft := Draft{Absolute: time.Hour, Idle: rules.Never, Secret: newSecret(), Request: "1"}
	for name, repeat := range map[string]func(*nodes, *Session, int){
		"creation": func(n *nodes, _ *Session, _ int) { n.createListened(draft) },
		"timeouts": func(n *nodes, s *Session, i int) {
			n.succeed(nil, s.SetTimeouts(0, time.Duration(1+i%2)*time.Hour))
			n.succeed(nil, n.all[0].Commit(n.t.Context(), s, Request{}))
		},
	} {
		t.Run(name, func(t *testing.T) {
			onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
				s := n.createListened(draft)
				for i := range 200 {
					time.Sleep(time.Millisecond)
					repeat(n, s, i)
				}
				time.Sleep(2 * rules.TTLSlack)
				n.succeed(listeners.Trimmer(n.all[0].Sessions)(t.Context(),
					quota.Trim{Tenant: proto.DefaultTenant, Class: quota.Notices}))
				n.expectStored(proto.KindNotice, 1000)
			})
		})
	}
}

func TestConcurrentClaimsStayWithinTheMemoryBudget(t *testing.T) {
	const sessions, size, memory = 30, 900_000, 16 << 20
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		var ids []string
		for i := range sessions {
			ids = append(ids, n.createListened(Draft{Attributes: withStep(strings.Repeat("x", size))}).ID())
			n.succeed(n.all[0].Delete(t.Context(), ids[i]))
		}
		records := record.New(record.Options{
			Store: n.store, Publisher: fake.Publisher{}, Node: "small", Writer: 9, MaxBytes: 2 * memory,
		})
		defer records.Close()
		m, err := New(Options{Records: records})
		n.succeed(m, err)
		defer m.Close()
		var reading, responding, received atomic.Int64
		hold := func(what string, held *atomic.Int64, count int64, d time.Duration) {
			if got := held.Add(count); got*size*copies > memory {
				t.Errorf("%d sessions are in %s, want no more than fit into %d bytes", got, what, memory)
			}
			time.Sleep(d)
			held.Add(-count)
		}
		n.store.Inject(fake.Get, func(op *fake.Op) error {
			if op.Key.Kind == proto.KindSession {
				hold("reads", &reading, 1, 50*time.Millisecond)
			}
			return op.Apply()
		})
		buffers := budget.New(memory)
		var consumers sync.WaitGroup
		for i := range 100 {
			consumers.Go(func() {
				opts := listeners.ClaimOptions{Memory: &budget.Reservation{Budget: buffers}}
				if i < 3 {
					opts.Sessions = ids
				}
				for end := time.Now().Add(claimTimeout); received.Load() < sessions && time.Now().Before(end); {
					claims, _, _ := listeners.Of(m.Scope).Claim(t.Context(), "shop", opts)
					received.Add(int64(len(claims)))
					hold("responses", &responding, int64(len(claims)), time.Second)
					opts.Memory.Release()
				}
			})
		}
		consumers.Wait()
		if got := received.Load(); got != sessions {
			t.Errorf("received %d sessions, want %d", got, sessions)
		}
	})
}

func TestLargeTombstoneCountsAgainstTheMemoryBudget(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		const size = 900_000
		id := n.createListened(Draft{Attributes: withStep(strings.Repeat("x", size))}).ID()
		n.succeed(n.all[0].Delete(t.Context(), id))
		m := n.all[1]
		if _, err := m.Load(t.Context(), id, LoadOptions{Level: Latest}); !errors.Is(err, rules.ErrNotFound) {
			t.Fatalf("Load() = %v, want ErrNotFound", err)
		}
		var held budget.Reservation
		defer held.Release()
		n.succeed(nil, m.Records.Reserve(t.Context(), &held, m.Key(id)))
		if held.Bytes() < size {
			t.Errorf("reserved %d bytes for the next read, want at least %d", held.Bytes(), size)
		}
	})
}
