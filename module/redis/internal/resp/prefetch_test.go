package resp

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/budget"
	"klatch/internal/record"
	"klatch/internal/tenant"
	"klatch/internal/testkit"
	"klatch/internal/testkit/fake"
	"klatch/module/redis/internal/keyspace"
	"klatch/store"
	"klatch/store/memory"
)

// coldStore returns a store on which another node has run commands.
func coldStore(t *testing.T, commands string) *fake.Store {
	s := memory.New(memory.Options{})
	t.Cleanup(func() { s.Close() })
	connect(t, startOn(t, s, 1, "")).pipeline(commands)
	time.Sleep(time.Minute) // a recent MSET would make its readers take a snapshot
	return fake.NewStore(s)
}

func TestUncachedKeysAreReadInBatches(t *testing.T) {
	n := 5000
	if testing.Short() {
		n = 1000
	}
	keys, count := series(" k%d", n), fmt.Sprintf(":%d\r\n", n)
	deleteEach := func(list string) string {
		return `eval "local n=0 for _,k in ipairs(` + list + `) do n=n+redis.call('del',k) end return n" `
	}
	for name, test := range map[string]struct{ commands, want string }{
		"declared keys": {deleteEach("KEYS") + fmt.Sprint(n) + keys, count},
		"listed keys":   {deleteEach("redis.call('keys','k*')") + "0", count},
		"tagged keys":   {deleteEach("redis.call('smembers','tag')") + "0", count},
		"scanned keys": {`eval "local c,n=0,0 repeat local p=redis.call('scan',c,'match','k*') c=p[1] ` +
			`for _,k in ipairs(p[2]) do n=n+redis.call('del',k) end until c=='0' return n" 0`, count},
		"DEL":    {"del" + keys, count},
		"EXISTS": {"exists" + keys, count},
		"MGET":   {"mget" + keys, strings.Repeat("$1\r\n1\r\n", n)},
		"MSET":   {"mset" + series(" k%d 2", n), "+OK\r\n"},
		"MULTI":  {"multi" + series("; incr k%d", n) + "; exec", strings.Repeat(":2\r\n", n)},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := coldStore(t, "mset"+series(" k%d 1", n)+"; sadd tag"+keys)
			s.Inject(fake.Get, fake.Delay(2*time.Millisecond))
			got := connect(t, startOn(t, s, 2, "")).pipeline(test.commands)
			if reads := s.Calls(fake.Get); !strings.HasSuffix(got, test.want) || reads > int64(n/25) {
				t.Errorf("%s: got %.80q after %d reads, want %.20q after at most %d", name, got, reads, test.want, n/25)
			}
		})
	}
}

func TestDryRunLeavesNoTrace(t *testing.T) {
	for _, batchesFail := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			s := coldStore(t, "mset"+series(" a%[1]d 1 b%[1]d 1 c%[1]d %[1]d", 50))
			s.Inject(fake.Get, func(op *fake.Op) error {
				if batchesFail && len(op.Keys) == 2 {
					return store.ErrUnavailable
				}
				return op.Apply()
			})
			var counts Counts
			c := connect(t, startOn(t, s, 2, "", func(o *Options) {
				o.Tenant = func(string) (*Counts, *tenant.Limiter) { return &counts, nil }
			}))
			c.expect("exists"+series(" a%d", 50), ":50")
			if hits, misses := counts.Hits.Load(), counts.Misses.Load(); hits != 50 || misses != 0 {
				t.Errorf("got %d hits and %d misses, want 50 and 0", hits, misses)
			}
			c.expect(`eval "for i=0,49 do if not redis.call('get','b'..i) then redis.call('set','x',1) end end" 0`,
				"$-1")
			c.expect("exists x", ":0")
			// Each key depends on the last, and a missing one raises an error.
			c.expect(`eval "local i=0 while i<50 do i=redis.call('get','c'..i)+1 end return i" 0`, ":50")
		})
	}
}

func TestDryRunReadsInProportionToTheWork(t *testing.T) {
	for _, needed := range []int{30, 100, 700} {
		synctest.Test(t, func(t *testing.T) {
			s := coldStore(t, fmt.Sprintf("set k%d 1", needed))
			var keys atomic.Int64
			s.Inject(fake.Get, func(op *fake.Op) error {
				keys.Add(int64(len(op.Keys)))
				return op.Apply()
			})
			const search = `eval "for i=1,9000 do if redis.call('get','k'..i) then return i end end" 0`
			connect(t, startOn(t, s, 2, "")).expect(search, fmt.Sprint(":", needed))
			if got := int(keys.Load()); got > 10*needed {
				t.Errorf("read %d keys, want at most %d", got, 10*needed)
			}
		})
	}
}

// Virtual time stands still while a script runs, so this test needs the real clock.
func TestDryRunEndsAnEndlessLoop(t *testing.T) {
	testkit.Integration(t)
	s := fake.NewStore(memory.New(memory.Options{}))
	t.Cleanup(func() { s.Close() })
	converse(newBareServer(t, s), encode("mset"+series(" k%d 1", 6)))
	s.Inject(fake.Get, fake.Delay(20*time.Millisecond))
	const script = `eval "for i=0,5 do local v=redis.call('get','k'..i) while not v do end end return 1" 0`
	if got := converse(newBareServer(t, s), []byte(script+"\r\n")); got != ":1\r\n" {
		t.Errorf("got %q, want 1", got)
	}
}

func TestBatchedReadsStopAtTheMemoryLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size, count = 100_000, 200
		s := coldStore(t, "mset"+series(" small%d 1", 100)+series("; setrange large%d "+fmt.Sprint(size)+" x", count))
		engine := record.New(record.Options{Store: s, Publisher: fake.Publisher{}, Writer: 2, MaxBytes: 4 << 20})
		defer engine.Close()
		values, err := keyspace.New(keyspace.Options{Records: engine, Tenant: "t"})
		if err != nil {
			t.Fatal(err)
		}
		defer values.Close()
		c := connect(t, start(t, "", func(o *Options) { o.Values, o.Buffers = values, budget.New(1<<20) }))
		c.expect("exists"+series(" small%d", 100)+series(" large%d", count), overloadedReply)
		if got, limit := s.Bytes(), int64(size*count/3); got > limit {
			t.Errorf("read %d bytes, want at most %d", got, limit)
		}
	})
}
