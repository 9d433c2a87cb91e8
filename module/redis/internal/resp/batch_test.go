package resp

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/record"
	"klatch/internal/testkit/fake"
	"klatch/module/redis/internal/keyspace"
	"klatch/store"
	"klatch/store/memory"
)

// Each node misses the writes of a third one, so an entry that is served when it should not be changes the replies.
func TestPipelinedGetsMatchSingleGets(t *testing.T) {
	writes := []string{
		"set %s short", "set %s other", "set %s expiring ex 20", "set %s lock nx ex 500", "hset %s f 1", "del %s",
		"set %s " + strings.Repeat("m", flushBytes/4), "set %s " + strings.Repeat("l", flushBytes),
	}
	synctest.Test(t, func(t *testing.T) {
		s, random := memory.New(memory.Options{}), rand.New(rand.NewPCG(1, 2))
		t.Cleanup(func() { s.Close() })
		node := func(writer uint64) *testClient {
			c := connect(t, startOn(t, s, writer, ""))
			_ = c.net.SetDeadline(time.Now().Add(time.Hour))
			return c
		}
		writer, pipelined, single := node(1), node(2), node(3)
		key := func() string { return fmt.Sprint("k", random.IntN(8)) }
		for round := range 100 {
			write := fmt.Sprintf(writes[random.IntN(len(writes))], key())
			if round%25 == 24 {
				write = "flushdb"
			}
			writer.pipeline(write)
			time.Sleep(7 * time.Second)
			commands, want := make([]string, 2+random.IntN(40)), ""
			for i := range commands {
				if commands[i] = "get " + key(); random.IntN(20) == 0 {
					commands[i] = "strlen " + key()
				}
				want += single.pipeline(commands[i])
			}
			if got := pipelined.pipeline(strings.Join(commands, "; ")); got != want {
				t.Fatalf("round %d, %q: got %.200q, want %.200q", round, commands, got, want)
			}
		}
	})
}

func TestPipelinedGetsShareFlushLookup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := memory.New(memory.Options{})
		t.Cleanup(func() { s.Close() })
		engine := record.New(record.Options{Store: s, Publisher: fake.Publisher{}, Writer: 1})
		values, err := keyspace.New(keyspace.Options{Records: engine, Tenant: "t"})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(values.Close)
		c := connect(t, start(t, "", func(o *Options) { o.Values = values }))
		c.expect("set a 1", "+OK")
		before := engine.Stats().Hits
		c.expect(strings.Repeat("get a; ", 31)+"get a", strings.Repeat("$1 | 1 | ", 31)+"$1 | 1")
		if got := engine.Stats().Hits - before; got != 32+2 {
			t.Errorf("32 GETs had %d cache hits, want one for each key and one for each of two batches", got)
		}
	})
}

func TestRetriedTransactionFlushesOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backing := memory.New(memory.Options{})
		t.Cleanup(func() { backing.Close() })
		s := fake.NewStore(struct{ store.Store }{backing}) // cannot list, so k stays and makes SET conflict
		connect(t, startOn(t, backing, 1, "")).expect("set k 1", "+OK")
		c := connect(t, startOn(t, s, 2, ""))
		c.expect("multi; flushdb; set k 2; exec; get k", "+OK | +QUEUED | +QUEUED | *2 | +OK | +OK | $1 | 2")
		if got := s.Calls(fake.Put); got != 4 {
			t.Errorf("got %d writes, want 2 for the flush and 2 attempts of SET", got)
		}
	})
}

func TestPipelinedReadDoesNotOvertakeWrite(t *testing.T) {
	for _, pipeline := range []string{
		"set OWN 1; get OTHER", "incr OWN; mget OTHER none", "set OWN 1; get OTHER; set OWN:next 1",
		"mget OTHER none; set OWN 1; get OTHER", `set OWN 1; eval_ro "return redis.call('get','OTHER')" 0`,
	} {
		for _, second := range []int{0, 1} {
			synctest.Test(t, func(t *testing.T) {
				nodes := startNodes(t, 0)
				replies := make(chan string)
				send := func(n linkedNode, own, other string) {
					n.store.Inject(fake.Put|fake.Transact, fake.Delay(time.Millisecond))
					commands := strings.NewReplacer("OWN", own, "OTHER", other).Replace(pipeline)
					replies <- connect(t, n.listener).pipeline(commands)
				}
				go send(nodes[0], "a", "b")
				go send(nodes[second], "b", "a")
				if got := <-replies + <-replies; !strings.Contains(got, "$1\r\n1") {
					t.Errorf("%s, on nodes 0 and %d: got %q, want one to see the other's write", pipeline, second, got)
				}
			})
		}
	}
}
