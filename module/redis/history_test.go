package redis

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gomodule/redigo/redis"

	"klatch/internal/telemetry/health"
	"klatch/internal/testkit"
	"klatch/internal/testkit/fake"
	"klatch/internal/testkit/netsim"
	"klatch/store"
)

var (
	historyRuns    = flag.Uint64("history.runs", 24, "how many seeds TestHistory tries, from -chaos.seed on")
	historyWithout = flag.String("history.without", "", "features that TestHistory leaves out, such as flush,time")
)

// features are the parts of a workload. Each seed uses about half of them, which finds more than using all: see Groce
// et al., "Swarm testing" (2012). In the commands, a|b is either word, # a random number, KEY any key of the other
// commands, TTL the seed's TTL, and MANY a random range of members that fills several pages.
var features = []struct {
	name     string
	keys     string
	commands string
}{
	{"string", "a b", "GET a|b; SET a|b #; INCR a|b; DEL a b; COPY a b REPLACE; SET a|b # PX TTL NX"},
	{"hash", "h", "HSET h f|g|# #; HSET h f|g #; HGET h f|g; HDEL h f|g; HLEN h"},
	{"set", "s t", "SADD s|t f|g|#; SREM s|t f|g; SMOVE s t f|g; SISMEMBER s|t f|g; SCARD s|t"},
	{"zset", "z", "ZINCRBY z # f|g; ZREM z f|g; ZSCORE z f|g"},
	{"list", "l", "RPUSH l #; LPOP l; LRANGE l 0 -1"},
	{"paged-set", "u v", "SADD u|v MANY; SADD u|v MANY; SADD u|v #; SREM u|v MANY; SMISMEMBER u|v MANY; " +
		"RENAME u v; RENAME v u; COPY u v REPLACE"},
	{"paged-list", "m n", "RPUSH m|n MANY; RPUSH m|n MANY|#; LPOP m|n; LTRIM m|n 7|30 -1; LRANGE m|n 0 -1; " +
		"RENAME m n; RENAME n m; COPY m n REPLACE"},
	// These keys are always written together. MGET may observe independent writes out of order.
	{"pair", "", "MSET p # q #; MSET q # p #; MGET p q; DEL p q"},
	{"delete", "", "DEL KEY; EXISTS KEY"},
	{"ttl", "", "PEXPIRE KEY TTL; PEXPIRE KEY TTL; PEXPIRE KEY TTL; PEXPIRETIME KEY; PEXPIRETIME|PERSIST KEY"},
	{name: "flush"}, {name: "multi"}, {name: "watch"}, {name: "script"}, {name: "time"}, {name: "pipeline"},
	{name: "publish"}, {name: "cluster"}, {name: "partition"}, {name: "lost-replies"}, {name: "skew"},
	{name: "small-commits"}, {name: "small-cache"}, {name: "slow-network"}, {name: "lock"},
}

// plainCommands belong to the feature pipeline.
var plainCommands = []string{"SET a|x|y #", "INCR a|x|y", "GET a|x|y", "GET a|x|y", "GET a|x|y"}

// pagedKeys are the keys whose commands and replies are so large that a node may split their pipeline.
var pagedKeys = []string{"u", "v", "m", "n"}

// padding replaces ~ on the wire, so that a page has at most four members, and a tree of them several levels.
var padding = strings.Repeat("~", 4000)

func pad(word string) string { return strings.ReplaceAll(word, "~", padding) }

// smallCommit is the number of changes that the store accepts with the feature small-commits, unless they are all pages
// that are written ahead.
const smallCommit = 24

// interpreter is a script that runs its arguments as commands. STAMP stores and returns the time, as rate limiters do.
// "IFHELD lock token command" runs the command if the lock has that token, as lock libraries do.
const interpreter = `
local replies = {}
for i, command in ipairs(ARGV) do
	local words = cjson.decode(command)
	if words[1] == 'STAMP' then
		local now = redis.call('TIME')
		replies[i] = string.format('%s%06d', now[1], tonumber(now[2]))
		redis.call('SET', words[2], replies[i])
	elseif words[1] == 'IFHELD' then
		replies[i] = redis.call('GET', words[2]) == words[3] and redis.call(unpack(words, 4)) or 0
	else
		replies[i] = redis.pcall(unpack(words))
	end
end
return replies`

const (
	historyClients  = 5
	historyRequests = 30 // of each client
)

// TestHistory has concurrent clients send random requests to one or three nodes. Some order of the requests must
// explain all replies, and each subscriber must receive every message until it is disconnected.
func TestHistory(t *testing.T) {
	testkit.Integration(t)
	for seed := *chaosSeed; seed < *chaosSeed+*historyRuns; seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			w := newWorkload(seed)
			t.Logf("features %v, TTL %s ms", w.features, w.ttl)
			onSite(t, seed, w.run)
			must(t, checkOrder(w.history))
		})
	}
}

// workload is the run of one seed.
type workload struct {
	seed                     uint64
	features, keys, commands []string
	ttl                      string        // in milliseconds
	pause                    time.Duration // the longest between two requests of a client
	published                [historyClients]int
	degraded                 atomic.Bool // a node has found that the store fails more often for it than for its peers

	mu      sync.Mutex // guards history
	history []step
}

func pick[T any](random *rand.Rand, from ...T) T { return from[random.IntN(len(from))] }

func newWorkload(seed uint64) *workload {
	random := rand.New(rand.NewPCG(seed, 0))
	w := &workload{
		seed: seed, keys: []string{"a"}, commands: []string{"INCR a"},
		ttl:   pick(random, "5", "40", "62000"),
		pause: pick(random, time.Millisecond, 20*time.Millisecond, 200*time.Millisecond),
	}
	for _, f := range features {
		if random.IntN(2) == 0 || strings.Contains(*historyWithout, f.name) {
			continue
		}
		w.features = append(w.features, f.name)
		w.keys = append(w.keys, strings.Fields(f.keys)...)
		if f.commands != "" {
			w.commands = append(w.commands, strings.Split(f.commands, "; ")...)
		}
	}
	return w
}

func (w *workload) has(feature string) bool { return slices.Contains(w.features, feature) }

func (w *workload) partitioned() bool { return w.has("cluster") && w.has("partition") }

// mayDisconnect reports whether a node may have closed its connections, to move its clients to a better one.
func (w *workload) mayDisconnect() bool {
	return w.partitioned() || w.has("lost-replies") && w.degraded.Load()
}

// mayRefuse reports whether a write may fail. In a partition, each flush holds writes back for half of their timeout.
func (w *workload) mayRefuse() bool {
	return w.has("lost-replies") || w.partitioned() && w.has("flush")
}

func (w *workload) run(t *testing.T, s *site) {
	if w.has("small-cache") { // so that a request finds only some of its records stale
		s.nearBytes = 1 << 20
	}
	nodes := []*member{s.start(1, serving)}
	if w.has("cluster") {
		if w.has("skew") && !w.has("ttl") && !w.has("time") {
			s.skew = chaosSkew / 2
			w.ttl = "3600000" // the model has one clock, so nothing may expire
		}
		nodes = append(nodes, s.start(2, serving))
		s.skew = -s.skew
		nodes = append(nodes, s.start(3, serving))
	}
	s.await(nodes...)
	delay := oneWay
	if w.has("slow-network") { // several commits overtake an invalidation
		delay *= 10
	}
	s.network.SetConditions(netsim.Conditions{Delay: delay, Jitter: 2 * delay})
	var subscribers []*subscriber
	for _, m := range nodes {
		m.Inject(anyMethod, func(op *fake.Op) error {
			if _, state := m.Ready(); state == health.StoreDegraded.Name {
				w.degraded.Store(true)
			}
			return w.disturb(op)
		})
		subscribers = append(subscribers, subscribe(m))
	}
	var clients sync.WaitGroup
	for id := range historyClients {
		a := actor{w, nodes[id%len(nodes)].connect(), id, rand.New(rand.NewPCG(w.seed, uint64(1+id)))}
		clients.Go(a.act)
	}
	if w.partitioned() {
		time.Sleep(10 * w.pause)
		s.network.Partition([]netip.AddrPort{netsim.Addr(1), netsim.Addr(2)}, []netip.AddrPort{netsim.Addr(3)})
		time.Sleep(time.Duration(1+w.seed%20) * time.Second)
		s.network.Heal()
	}
	clients.Wait()
	for _, each := range subscribers {
		each.check(t, w)
	}
}

// disturb delays a store operation and its reply, so that requests overlap in virtual time.
func (w *workload) disturb(op *fake.Op) error {
	if w.has("small-commits") && len(op.Changes) > smallCommit && op.Changes[0].Verb == store.Put {
		return store.ErrTooLarge
	}
	time.Sleep(rand.N(2 * time.Millisecond))
	err := op.Apply()
	time.Sleep(rand.N(2 * time.Millisecond))
	if w.has("lost-replies") && op.Method != fake.Get && rand.IntN(20) == 0 {
		return store.ErrAmbiguous
	}
	return err
}

// actor is a client of a workload.
type actor struct {
	*workload
	client
	id     int
	random *rand.Rand
}

func (a actor) act() {
	for range historyRequests {
		if a.Err() != nil {
			return // see mayDisconnect
		}
		time.Sleep(time.Microsecond + upTo(a.random, a.pause))
		kind := pick(a.random,
			"flush", "multi", "watch", "script", "time", "pipeline", "pipeline", "publish", "lock", "", "")
		switch {
		case !a.has(kind):
			a.pipeline(a.command())
		case kind == "flush":
			a.pipeline([]string{"FLUSHDB", "SYNC"})
		case kind == "pipeline":
			a.burst()
		case kind == "lock":
			a.lock()
		case kind == "script":
			a.script(a.command(), a.write())
		case kind == "time":
			a.script([]string{"GET", "time"}, []string{"STAMP", "time"}, a.command())
		case kind == "publish":
			_, err := a.Do("PUBLISH", "news", fmt.Sprint(a.id, a.published[a.id]))
			a.published[a.id] += count(err == nil)
		default: // WATCH misses a key that is created and then flushed
			a.transact(kind == "watch" && !a.has("flush"), a.command(), a.write(), a.command())
		}
	}
}

// burst sends a few pipelines. Clients wait for a common tick, and mostly use a few plain keys, so that one often reads
// what another is writing.
func (a actor) burst() {
	tick := 4 * a.pause
	time.Sleep(time.Until(time.Now().Truncate(tick).Add(tick)))
	for _, templates := range [][]string{plainCommands, plainCommands, a.commands} {
		commands := make([][]string, 2+a.random.IntN(4))
		for i := range commands {
			commands[i] = a.expand(pick(a.random, templates...))
		}
		a.pipeline(commands...)
		time.Sleep(time.Microsecond)
	}
}

// lock tries to take a lock. Its holder replaces a value, extends the lock and releases it.
func (a actor) lock() {
	token := fmt.Sprint(a.random.Uint32())
	if a.pipeline([]string{"SET", "lock", token, "PX", a.ttl, "NX"}) != "OK" {
		return
	}
	a.pipeline([]string{"GET", "guarded"})
	time.Sleep(upTo(a.random, a.pause))
	a.pipeline([]string{"SET", "guarded", token})
	a.script([]string{"IFHELD", "lock", token, "PEXPIRE", "lock", a.ttl})
	a.script([]string{"IFHELD", "lock", token, "DEL", "lock"})
}

// command returns a random command.
func (a actor) command() []string { return a.expand(pick(a.random, a.commands...)) }

// expand returns a random command of the given form; see features.
func (a actor) expand(template string) (words []string) {
	for choices := range strings.FieldsSeq(template) {
		switch word := pick(a.random, strings.Split(choices, "|")...); word {
		case "#":
			words = append(words, fmt.Sprint(1+a.random.IntN(9999)))
		case "KEY":
			words = append(words, pick(a.random, a.keys...))
		case "TTL":
			words = append(words, a.ttl)
		case "MANY":
			first := a.random.IntN(40)
			for i := range 20 {
				words = append(words, fmt.Sprint(first+i, "~"))
			}
		default:
			words = append(words, word)
		}
	}
	return words
}

// write returns a random write command.
func (a actor) write() []string {
	for {
		if command := a.command(); isWrite(command) {
			return command
		}
	}
}

// send sends commands in the background, because a pipe has no room for early replies. An error surfaces with the next
// reply.
func (a actor) send(commands ...[]string) (wait func()) {
	var sender sync.WaitGroup
	sender.Go(func() {
		for _, words := range commands {
			var args redis.Args
			for _, word := range words[1:] {
				args = args.Add(pad(word))
			}
			_ = a.Send(words[0], args...)
		}
		_ = a.Flush()
	})
	return sender.Wait
}

// pipeline sends commands at once, and returns the last reply.
func (a actor) pipeline(commands ...[]string) (last any) {
	if a.Err() != nil {
		return nil
	}
	whole := !slices.ContainsFunc(pagedKeys, step{commands: commands}.uses)
	began := time.Now()
	wait := a.send(commands...)
	defer wait()
	for i := range commands {
		reply, err := a.Receive()
		if errors.Is(err, redis.Error(noSuchKey)) {
			reply, err = noSuchKey, nil
		}
		afterWrite := whole && slices.ContainsFunc(commands[:i], isWrite)
		a.record(began, step{commands: commands[i : i+1], afterWrite: afterWrite}, []any{reply}, err)
		last = reply
	}
	return last
}

func (a actor) script(commands ...[]string) {
	began := time.Now()
	args := redis.Args{interpreter, 0}
	for _, words := range commands {
		args = args.Add(pad(`["` + strings.Join(words, `","`) + `"]`))
	}
	replies, err := redis.Values(a.Do("EVAL", args...))
	a.record(began, step{commands: commands}, replies, err)
}

// transact sends a transaction. If it commits, the read of a watched key is a part of it.
func (a actor) transact(watch bool, commands ...[]string) {
	var read [][]string
	var replies []any
	if watch {
		_ = a.Send("WATCH", "a") // an error surfaces with the next reply
		read = [][]string{{"GET", "a"}}
		replies = []any{a.do("GET a")}
		time.Sleep(upTo(a.random, a.pause))
	}
	began := time.Now()
	wait := a.send(append([][]string{{"MULTI"}}, commands...)...)
	for range 1 + len(commands) {
		_, _ = a.Receive() // after an error, EXEC fails too
	}
	wait()
	if queued, err := redis.Values(a.Do("EXEC")); !watch || err != redis.ErrNil {
		a.record(began, step{commands: append(read, commands...)}, append(replies, queued...), err)
	}
}

// record adds a step that has just ended to the history.
func (a actor) record(began time.Time, s step, replies []any, err error) {
	s.client = a.id
	s.begin = began.UnixMicro()
	s.end = time.Now().UnixMicro()
	switch {
	case err == nil:
		for _, reply := range replies {
			s.replies = append(s.replies, strings.ReplaceAll(show(reply, nil), padding, "~"))
		}
	case a.mayRefuse() && strings.Contains(err.Error(), "not applied"):
		return
	case a.has("lost-replies") && strings.Contains(err.Error(), "outcome unknown"), a.mayDisconnect() && a.Err() != nil:
	default:
		a.t.Errorf("%v, after %.5q", err, s.commands)
	}
	if a.partitioned() && !s.strict() && !s.uses("guarded") {
		return // it may be stale; TestChaos checks by how much
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.history = append(a.history, s)
}

// subscriber counts the messages of each publisher.
type subscriber struct {
	mu       sync.Mutex // guards the fields below
	received [historyClients]int
	closed   bool
}

// subscribe starts a subscriber, which fails the test if a message is not the next one of its publisher.
func subscribe(m *member) *subscriber {
	s, c := new(subscriber), m.connect()
	c.expect("SUBSCRIBE news", "subscribe news 1")
	go func() {
		for closed := false; !closed; {
			var id, n int
			_, err := fmt.Sscanf(show(redis.ReceiveWithTimeout(c.Conn, 0)), "message news %d %d", &id, &n)
			closed = err != nil
			s.mu.Lock()
			s.closed = closed
			if !closed && n != s.received[id] {
				m.t.Errorf("the subscriber on %s got message %d of client %d, want %d", m.Name(), n, id, s.received[id])
			}
			s.received[id] = n + 1
			s.mu.Unlock()
		}
	}()
	return s
}

// check waits until the subscriber has all messages, or has been disconnected for a reason.
func (s *subscriber) check(t *testing.T, w *workload) {
	testkit.WaitFor(t, 30*time.Second, "a subscriber to receive all messages", func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.closed {
			return w.mayDisconnect()
		}
		return slices.EqualFunc(s.received[:], w.published[:], func(got, want int) bool { return got >= want })
	})
}
