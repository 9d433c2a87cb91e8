//go:build e2e

package redis

import (
	"flag"
	"math/rand/v2"
	"testing"
)

var programs = flag.Int("programs", 300, "how many random Lua programs TestScriptsMatchRedis runs")

// Random Lua programs must give the same results on klatch and Redis, in RESP2 and RESP3.
func TestScriptsMatchRedis(t *testing.T) {
	t.Parallel()
	var servers [2]server
	for i, address := range []string{startRedis(t), startKlatch(t)} {
		s, err := connect(address)
		if err != nil {
			t.Fatal(err)
		}
		defer s.close()
		servers[i] = s
	}
	found := 0
	for n := range uint64(*programs) {
		r := rand.New(rand.NewPCG(*seed+n, 0))
		program := luaProgram(r)
		eval := []step{{client: r.IntN(2), args: []string{"eval", luaPrelude + program, "0"}}}
		var got [2]reply
		for i, s := range servers {
			replies, err := s.send(eval)
			if err != nil {
				t.Fatalf("-seed %d: %v", *seed+n, err)
			}
			got[i] = replies[0]
		}
		if got[0].equal(got[1]) {
			continue
		}
		t.Errorf("-seed %d:\n%s\n%s", *seed+n, program, &difference{redis: got[0], klatch: got[1]})
		if found++; found == maxDifferences {
			t.Fatal("too many differences")
		}
	}
}
