package resp

import (
	"fmt"
	"math"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/anishathalye/porcupine"
	"go.uber.org/zap"

	"klatch/internal/record"
	"klatch/internal/testkit/fake"
	"klatch/internal/testkit/growth"
	"klatch/module/redis/internal/keyspace"
	"klatch/store"
	"klatch/store/memory"
	"klatch/store/sqlite"
)

// loneNode is a node that receives no invalidations.
type loneNode struct {
	server *Server
	engine *record.Engine
}

// latest returns the server, after it has stopped trusting what it has cached.
func (n *loneNode) latest() *Server {
	n.engine.RaiseBarrier()
	return n.server
}

func newLoneNode(t testing.TB, s store.Store, writer uint64) *loneNode {
	engine := record.New(record.Options{Store: s, Publisher: fake.Publisher{}, Writer: writer})
	values, err := keyspace.New(keyspace.Options{
		Records: engine, Tenant: "t", MaxBytes: 16 << 20,
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { values.Close(); engine.Close() })
	return &loneNode{New(Options{Values: values, Logger: zap.NewNop()}), engine}
}

func TestKeyCommandsOnPagedCollections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := memory.New(memory.Options{})
		t.Cleanup(func() { s.Close() })
		server := newLoneNode(t, s, 1).server
		for _, step := range [][2]string{
			{"hset h " + growth.Repeat("f# v#", " ", 300) + "; object encoding h; dbsize", ":300 $9 hashtable :1"},
			{"expire h 100; hset h x 1; ttl h", ":1 :1 :100"},
			{"copy h c; hdel h f000007; hget c f000007", ":1 :1 $7 v000007"},
			{"multi; hset c y 2; rename c r; hincrby r y 1; move r 1; exec",
				strings.Repeat("+QUEUED ", 4) + "*4 :1 +OK :3 :1"},
			{"watch h; hset h x 2; multi; exec", ":0 +OK *-1"},
			{"set h text; select 1; hlen r; hget r f000299", "+OK :302 $7 v000299"},
			{"select 1; hlen r; hmget r f000000 none y", ":302 *3 $7 v000000 $-1 $1 3"},
		} {
			got := strings.Join(strings.Fields(converse(server, encode(step[0]))), " ")
			if got = strings.TrimPrefix(got, "+OK "); got != step[1] {
				t.Errorf("%.60s = %q, want %q", step[0], got, step[1])
			}
			time.Sleep(2 * time.Second) // for the collector
		}
	})
}

// memberOperation adds, removes or looks up one member.
type memberOperation struct{ verb, member int }

// memberModel is the specification of one member of a set. An operation without an output has an unknown outcome.
var memberModel = porcupine.Model{
	Init: func() any { return false },
	Step: func(state, input, output any) (bool, any) {
		verb, present := input.(memberOperation).verb, state.(bool)
		want, next := []bool{!present, present, present}[verb], []bool{true, false, present}[verb]
		return output == nil || output == want, next
	},
}

// Clients of three nodes grow a collection from one record to three levels, while nodes fail during their writes.
func TestSplittingCollectionIsLinearizable(t *testing.T) {
	for name, commands := range map[string][4]string{
		"set": {"sadd k %s", "srem k %s", "sismember k %s", "smembers k"},
		"zset": {"zadd k 1 %s", "zrem k %s", "eval_ro return(redis.call('zrank','k',ARGV[1])and(1)or(0)) 0 %s",
			"zrange k 0 -1"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { checkLinearizable(t, commands) })
		})
	}
}

func checkLinearizable(t *testing.T, commands [4]string) {
	const members, clients, steps, permanent = 150, 6, 80, 10
	shared := memory.New(memory.Options{})
	t.Cleanup(func() { shared.Close() })
	var nodes [3]atomic.Pointer[loneNode]
	var incarnations, clock atomic.Int64
	var boot func(node int)
	boot = func(node int) {
		s, incarnation := fake.NewStore(shared), incarnations.Add(1)
		var writes atomic.Int64
		s.Inject(fake.Get|fake.Put|fake.Transact, func(op *fake.Op) error {
			time.Sleep(time.Millisecond)
			switch {
			case writes.Load() >= 25:
				return store.ErrUnavailable
			case op.Method == fake.Get || writes.Add(1) != 25:
				return op.Apply()
			case incarnation%2 == 0:
				_ = op.Apply()
			}
			boot(node)
			return store.ErrAmbiguous
		})
		nodes[node].Store(newLoneNode(t, s, uint64(incarnation)))
	}
	for node := range nodes {
		boot(node)
	}
	run := func(node, verb, member int) string {
		name := fmt.Sprintf("m%03d", member) + strings.Repeat("x", 2000)
		return converse(nodes[node].Load().latest(), encode(fmt.Sprintf(commands[verb], name)))
	}
	for i := range permanent {
		run(0, 0, members+i)
	}
	var mu sync.Mutex // guards histories
	var histories [members][]porcupine.Operation
	var running sync.WaitGroup
	for client := range clients {
		running.Go(func() {
			r := rand.New(rand.NewPCG(uint64(client), 0))
			for step := range steps {
				in := memberOperation{max(0, r.IntN(4)-1), r.IntN(members)}
				op := porcupine.Operation{Input: in, Call: clock.Add(1), Return: math.MaxInt64}
				if got := run(client%3, in.verb, in.member); got[0] == ':' {
					op.Output, op.Return = got[1] == '1', clock.Add(1)
				}
				mu.Lock()
				histories[in.member] = append(histories[in.member], op)
				mu.Unlock()
				if step%20 != 19 {
					continue
				}
				all := converse(nodes[client%3].Load().latest(), encode(commands[3]))
				if got := strings.Count(all, "\nm15"); all[0] == '*' && got != permanent {
					t.Errorf("%s returned %d of the permanent members, want %d", commands[3], got, permanent)
				} else if strings.HasPrefix(all, "-ERR") {
					t.Errorf("%s = %q, want no error but TRYAGAIN", commands[3], all)
				}
			}
		})
	}
	running.Wait()
	time.Sleep(time.Minute) // for the collectors, which may restart a node
	known := 0
	for member, history := range histories {
		for _, op := range history {
			if op.Output != nil {
				known++
			}
		}
		if !porcupine.CheckOperations(memberModel, history) {
			t.Errorf("the history of member %d is not linearizable: %+v", member, history)
		}
	}
	if known < clients*steps/2 || incarnations.Load() < 6 {
		t.Errorf("%d operations succeeded on %d incarnations, want most on at least 6", known, incarnations.Load())
	}
}

// BenchmarkLargeCollection adds and removes single members on SQLite. Only the adding is timed.
func BenchmarkLargeCollection(b *testing.B) {
	for _, c := range [][3]string{{"sadd", "m#", "srem"}, {"zadd", "# m#", "zrem"}, {"hset", "m# v", "hdel"}} {
		for _, size := range []int{100, 100_000} {
			b.Run(fmt.Sprint(c[0], "/", size), func(b *testing.B) {
				s, err := sqlite.Open(b.Context(), sqlite.Options{Path: filepath.Join(b.TempDir(), "db")})
				if err != nil {
					b.Fatal(err)
				}
				b.Cleanup(func() { s.Close() })
				server := newLoneNode(b, s, 1).server
				run := func(command, want string) {
					if got := converse(server, encode(command)); got != ":"+want+"\r\n" {
						b.Fatalf("%.20s = %q", command, got)
					}
				}
				run(c[0]+" k "+growth.Repeat(c[1], " ", size), fmt.Sprint(size))
				for b.Loop() {
					id := fmt.Sprintf("%06d.5", rand.IntN(size))
					run(c[0]+" k "+strings.ReplaceAll(c[1], "#", id), "1")
					b.StopTimer()
					run(c[2]+" k m"+id, "1")
					b.StartTimer()
				}
			})
		}
	}
}
