package redis

import (
	"crypto/rand"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"klatch/internal/record/quota"
	"klatch/internal/storage/monitor"
	"klatch/internal/tenant"
	"klatch/internal/testkit/fake"
	"klatch/module/redis/internal/keyspace"
	"klatch/proto"
	"klatch/store"
)

const anyMethod = fake.Get | fake.Put | fake.Delete | fake.Transact

// onKeys returns a fault that leaves the records of other kinds alone.
func onKeys(fault fake.Fault) fake.Fault {
	return func(op *fake.Op) error {
		if op.Key.Kind != keyspace.Kind {
			return op.Apply()
		}
		return fault(op)
	}
}

func TestRepliesNameTheCause(t *testing.T) {
	onSite(t, 1, func(_ *testing.T, s *site) {
		m := s.alone()
		c := m.connect()
		refused := func(cause error) error { return &store.RefusedError{Reason: "test", Cause: cause} }
		for _, step := range []struct {
			cause error
			want  string
		}{
			{refused(store.ErrFull), "-OOM command not allowed: "},
			{refused(store.ErrNoSpace), "-OOM command not allowed: "},
			{refused(store.ErrOverQuota), "-OOM command not allowed when used memory > 'maxmemory'"},
			{store.ErrOverloaded, "-TRYAGAIN store overloaded"},
			{store.ErrUnavailable, "-TRYAGAIN store unavailable"},
		} {
			m.Inject(fake.Put, onKeys(fake.Fail(step.cause)))
			for _, command := range []string{"SET k v", "HSET h f v", "INCR n"} {
				c.expect(command, step.want)
			}
		}
	})
}

// A flood of ordinary commands must not shed deletes or sessions.
func TestEssentialCommandsHaveTheirOwnLane(t *testing.T) {
	onSite(t, 1, func(t *testing.T, s *site) {
		m := s.alone()
		var used atomic.Uint32 // a bit for each lane
		m.Inject(anyMethod, onKeys(func(op *fake.Op) error {
			used.Or(1 << monitor.LaneOf(op.Context))
			return op.Apply()
		}))
		for _, step := range []struct {
			command string
			lane    monitor.Lane
		}{
			{"GET cache", monitor.DefaultLane},
			{"SET cache v", monitor.DefaultLane},
			{"DEL cache", monitor.ReleaseLane},
			{"GET PHPREDIS_SESSION:a", monitor.SessionLane},
			{"SET PHPREDIS_SESSION:a v", monitor.SessionLane},
			{"DEL PHPREDIS_SESSION:a", monitor.LogoutLane},
			{"HSET redisson:tomcat_session:a f v", monitor.SessionLane},
		} {
			reply := m.connect().do(step.command)
			got, want := used.Swap(0), uint32(1)<<step.lane
			if got&want == 0 || step.lane == monitor.DefaultLane && got != want {
				t.Errorf("%s = %q in the lanes %b, want %b", step.command, reply, got, want)
			}
		}
	})
}

func (m *member) addShop(settings map[string]string) {
	m.t.Helper()
	_, err := m.port.host.Tenants.Put(m.t.Context(), tenant.Condition{}, tenant.Draft{Name: "shop", Settings: settings})
	must(m.t, err)
}

func TestMaxMemoryAppliesPerTenant(t *testing.T) {
	onSite(t, 1, func(t *testing.T, s *site) {
		m := s.alone("redis.maxmemory=3KiB")
		c, value := m.connect(), strings.Repeat("x", 2<<10)
		c.expect("SET a "+value, "OK")
		c.expect("SET b "+value, "-OOM")
		m.addShop(map[string]string{"redis.maxmemory": "1MiB", "redis.maxmemory-policy": "allkeys-lru"})
		shop, err := m.port.host.Tenants.ByName("shop")
		must(t, err)
		if got, _ := m.port.keysOf(shop).Quota(); got.Cache != 1<<20 || got.Policy != quota.AllKeysLRU {
			t.Errorf("limits of shop = %+v, want 1 MiB and allkeys-lru", got)
		}
	})
}

func TestFlushMakesRoomOnAllNodes(t *testing.T) {
	for _, flush := range []string{"FLUSHDB", "FLUSHALL"} {
		for flusher := range 3 {
			onSite(t, 1, func(_ *testing.T, s *site) {
				var all []*member
				for i := range 3 {
					all = append(all, s.start(i+1, serving, "redis.maxmemory=3KiB"))
				}
				s.await(all...)
				value := " " + strings.Repeat("x", 1<<10)
				set := "SET k" + value
				for _, m := range all {
					for range 3 { // a node learns of the others' writes only after some of its own
						m.connect().do("SET " + rand.Text() + value)
					}
					m.connect().expect(set, "-OOM")
				}
				all[flusher].connect().expect(flush, "OK")
				for _, m := range all {
					m.connect().expect(set, "OK")
					m.connect().expect("DEL k", "1")
				}
			})
		}
	}
}

func TestSessionQuotaSparesShortLocks(t *testing.T) {
	onSite(t, 1, func(_ *testing.T, s *site) {
		c := s.alone("quota.sessions=1", "redis.maxmemory=1").connect()
		c.expect("SET sess:1_LOCK v EX 30 NX", "OK")
		c.expect("SET sess:plain v EX 30", "-OOM")
		c.expect("SET sess:large "+strings.Repeat("x", 300)+" EX 30 NX", "-OOM")
		c.expect("SET sess:lasting v EX 3600 NX", "-OOM")
		c.expect("SET cache:1 v EX 30 NX", "-OOM")
	})
}

func TestTombstonesOutliveStaleIfError(t *testing.T) {
	onSite(t, 1, func(t *testing.T, s *site) {
		m := s.alone("near.stale-if-error=24h")
		m.connect().expect("SET k v", "OK")
		m.connect().expect("DEL k", "1")
		m.stop()
		time.Sleep(24*time.Hour + time.Minute)
		got, err := s.store.Count(t.Context(), proto.Key{Tenant: proto.DefaultTenant, Kind: keyspace.Kind})
		if got != 1 || err != nil {
			t.Errorf("tombstones after a day = %d, %v, want 1", got, err)
		}
	})
}
