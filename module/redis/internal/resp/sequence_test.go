package resp

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"klatch/internal/testkit/fake"
	"klatch/module/redis/internal/keyspace"
	"klatch/store/memory"
)

// talk returns a function that runs commands on a new server, and returns the words of the replies without the lengths
// of strings.
func talk(t *testing.T) func(format string, args ...any) string {
	st := fake.NewStore(memory.New(memory.Options{}))
	t.Cleanup(func() { st.Close() })
	server := newBareServer(t, st)
	return func(format string, args ...any) string {
		words := strings.Fields(converse(server, encode(fmt.Sprintf(format, args...))))
		return strings.Join(slices.DeleteFunc(words, func(w string) bool { return w[0] == '$' && w != "$-1" }), " ")
	}
}

func TestSequenceReplies(t *testing.T) {
	const wrongType = "-" + string(errWrongType)
	do := talk(t)
	for _, step := range [][2]string{
		{"sadd s a b c a; srem s c x; smismember s a x; sadd t b d; sinter s t; sdiff s t",
			":3 :1 *2 :1 :0 :2 *1 b *1 a"},
		{"sunionstore u s t; smove s t a; spop s; exists s", ":3 :1 b :0"},
		{"sadd s a; srandmember s -2; srandmember s 2; sscan s 0; spop s 2", ":1 *2 a a *1 a *2 0 *1 a *1 a"},

		{"zadd z 1 a 2 b 3 c; zadd z gt ch 0 a 5 b; zadd z nx incr 1 a; zincrby z 0.1 a; zrevrank z b",
			":3 :1 $-1 1.1000000000000001 :0"},
		{"zrange z +inf (1.1 byscore rev limit 1 5 withscores; zcount z (3 inf", "*2 c 3 :1"},
		{"zadd x 0 a; zscan x 0", ":1 *2 0 *2 a 0"},
		{"zpopmax z; zpopmin z 5; exists z", "*2 b 5 *4 a 1.1000000000000001 c 3 :0"},

		{"rpush l a b c a; lpush l y x; lrem l 0 a; lrange l 0 -1", ":4 :6 :2 *4 x y b c"},
		{"lset l -1 d; ltrim l 1 -1; rpop l; rpop l 5; lpop l 1", "+OK +OK d *2 b y *-1"},

		// A change keeps the TTL, even that of a single element. A STORE form replaces it.
		{"expireat x 4102444800; zadd x 1 a; expiretime x", ":1 :0 :4102444800"},
		{"expireat u 4102444800; sunionstore u u; ttl u", ":1 :3 :-1"},

		// An error changes nothing.
		{"set w1 3", "+OK"},
		{"zadd x 2 a nan b; zscore x a", "-" + string(errNotFloat) + " 1"},
		{"smove t w1 a; sunionstore t t w1; scard t", strings.Repeat(wrongType+" ", 2) + ":3"},

		{"command info sunionstore", "*1 *6 sunionstore :-3 *1 +write :1 :-1 :1"},
	} {
		if got := do("%s", step[0]); got != step[1] {
			t.Errorf("%s = %q, want %q", step[0], got, step[1])
		}
	}
	got := do("hello 3; zrange x 0 0 withscores; zpopmin x; smembers none")
	if want := "*1 *2 a ,1 *2 a ,1 ~0"; !strings.HasSuffix(got, want) {
		t.Errorf("RESP3 replies = %q, want the suffix %q", got, want)
	}
}

// Wherever a command is stopped, it must report that and change nothing.
func TestStoppedSequenceCommandsChangeNothing(t *testing.T) {
	for _, w := range sequenceWrites {
		for _, command := range w.examples {
			synctest.Test(t, func(t *testing.T) {
				st := fake.NewStore(memory.New(memory.Options{}))
				t.Cleanup(func() { st.Close() })
				server := newBareServer(t, st)
				converse(server, encode(w.states[1]))
				before := converse(server, encode(readSequences))
				for checks := 0; ; checks++ {
					c := newConnection(server, &scriptedConn{})
					c.ctx, c.reader.buf = &stopAfter{t.Context(), checks}, encode(command)
					_ = c.process()
					c.watchdog.stop()
					if c.out.buf[0] != '-' {
						return
					}
					if after := converse(server, encode(readSequences)); after != before || checks > 1000 {
						t.Fatalf("%s, check %d: %q left %q, want %q", command, checks, c.out.buf, after, before)
					}
				}
			})
		}
	}
}

func TestScoreEncodingKeepsOrder(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	scores := []float64{0, math.Copysign(0, -1), math.Inf(1), math.Inf(-1), 5e-324, -5e-324, math.MaxFloat64}
	for range 100 {
		scores = append(scores, math.Float64frombits(r.Uint64()))
	}
	scores = slices.DeleteFunc(scores, math.IsNaN)
	for _, a := range scores {
		encoded := keyspace.AppendScore(nil, a)
		if got, err := parseDouble([]byte(formatDouble(keyspace.DecodeScore(encoded)))); got != a || err != nil {
			t.Errorf("round trip of %v = %v, %v", a, got, err)
		}
		for _, b := range scores {
			if got, want := bytes.Compare(encoded, keyspace.AppendScore(nil, b)), cmp.Compare(a, b); got != want {
				t.Errorf("order of the encodings of %v and %v = %d, want %d", a, b, got, want)
			}
		}
	}
}

// Random changes to large collections must have the same effect as on a map and a slice.
func TestLargeSequencesMatchModel(t *testing.T) {
	do, r := talk(t), rand.New(rand.NewPCG(1, 2))
	scores, list := map[string]int{}, []string{}
	ranked := func() []string {
		return slices.SortedFunc(maps.Keys(scores), func(a, b string) int {
			return cmp.Or(scores[a]-scores[b], strings.Compare(a, b))
		})
	}
	expect := func(command string, want []string) {
		t.Helper()
		if got := strings.Fields(do("%s", command))[1:]; !slices.Equal(got, want) {
			t.Fatalf("%s = %.300s, want %.300s", command, fmt.Sprint(got), fmt.Sprint(want))
		}
	}
	for range 30 {
		var pairs, members []string
		for range 80 {
			member, score := fmt.Sprintf("%040d", r.IntN(2000)), r.IntN(200)-100
			scores[member], members = score, append(members, member)
			pairs = append(pairs, fmt.Sprint(score, " ", member))
		}
		do("zadd z %s; sadd s %s; rpush l %[2]s", strings.Join(pairs, " "), strings.Join(members, " "))
		low := r.IntN(200) - 100
		do("zremrangebyscore z (%d %d; zrem z %s; lrem l 0 %[3]s; ltrim l 7 -5", low, low+9, members[0])
		maps.DeleteFunc(scores, func(m string, score int) bool {
			return score > low && score <= low+9 || m == members[0]
		})
		list = slices.DeleteFunc(append(list, members...), func(m string) bool { return m == members[0] })
		list = list[7 : len(list)-4]
		want, at := ranked(), r.IntN(len(scores)-5)
		expect(fmt.Sprint("zrange z ", at, " ", at+4), want[at:at+5])
		if got := do("zrank z %s", want[at]); got != fmt.Sprint(":", at) {
			t.Fatalf("zrank = %s, want %d", got, at)
		}
	}
	expect("lrange l 0 -1", list)
	expect("zrange z 0 -1", ranked())

	scanned := map[string]int{}
	for cursor := ""; cursor != "0"; {
		words := strings.Fields(do("zscan z %s count 100", cmp.Or(cursor, "0")))
		cursor = words[1]
		for pair := range slices.Chunk(words[3:], 2) {
			score, _ := integer([]byte(pair[1]))
			scanned[pair[0]] = int(score)
		}
	}
	if !maps.Equal(scanned, scores) {
		t.Errorf("zscan found %d members, want %d with their scores", len(scanned), len(scores))
	}
	do("sunionstore s2 s")
	popped := strings.Fields(do("spop s2 500"))[1:]
	slices.Sort(popped)
	do("sdiffstore s2 s s2")
	got := strings.Fields(do("sinter s s2"))[1:]
	slices.Sort(got)
	if !slices.Equal(got, popped) {
		t.Errorf("the difference has %d members, want the %d that were popped", len(got), len(popped))
	}
}
