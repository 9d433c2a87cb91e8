//go:build e2e && linux

package bench

import (
	"crypto/rand"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/gomodule/redigo/redis"
	"github.com/prometheus/procfs"

	"klatch/internal/loadgen"
	"klatch/internal/testkit"
	"klatch/internal/testkit/testcluster"
)

// benchmarkAPI reads and saves sessions, beside a net/http handler that does nothing but respond. The servers and wrk
// share all CPUs.
func benchmarkAPI(b *testing.B) {
	const count = 1000
	address := testkit.ReserveAddress(b)
	bare := testcluster.Start(b, exec.Command(os.Args[0], "bare", address))
	bare.WaitListening(address)
	contenders := []contender{{"bare net/http", []int{bare.PID()}, func(b *testing.B, load string) sample {
		return callSessions(b, address, load, count)
	}}}
	for _, build := range builds(b) {
		cluster := startCluster(b, *nodes, defaultStore(b, *nodes), func(n *testcluster.Node) []string {
			n.Program = build.path
			return nil
		})
		proofs := createSessions(b, cluster[0], count)
		contenders = append(contenders, contender{build.name, pids(cluster), func(b *testing.B, load string) sample {
			return callSessions(b, cluster[0].API, load, count, proofs...)
		}})
	}
	compare(b, contenders, "read")
	compare(b, contenders[1:], "save")
}

// serveBare responds to every request with as many bytes as a read of a session has.
func serveBare(address string) {
	body := make([]byte, 1300)
	log.Fatal(http.ListenAndServe(address, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_, _ = w.Write(body) // fails only if the client is gone
	})))
}

var (
	nodeMiB      = flag.Int("node-memory", 512, "the memory of the node in ManySessions, in `MiB`")
	manySessions = flag.Int("many", 100_000, "how many sessions ManySessions creates")
	onEmbedded   = flag.Bool("embedded", false, "run ManySessions on the embedded store instead of SQLite")
)

// BenchmarkManySessions reads sessions at random from one node. It fails if the node needs the store for over
// a tenth of the requests, or exceeds its memory by over a quarter. It also reports the memory in which Redis holds the
// same attributes.
func BenchmarkManySessions(b *testing.B) {
	count, memory := *manySessions, *nodeMiB<<20
	b.Run("Redis", func(b *testing.B) {
		b.ReportMetric(0, "ns/op")
		b.ReportMetric(float64(redisMemoryFor(b, count)>>20), "MiB-resident")
	})
	var contenders []contender
	for _, build := range builds(b) {
		store := testcluster.SQLite(b)
		if *onEmbedded {
			store = embedded
		}
		n := startCluster(b, 1, store, func(n *testcluster.Node) []string {
			n.Program = build.path
			return []string{"--memory", fmt.Sprint(memory)}
		})[0]
		createSessions(b, n, count)
		storeReads := func() float64 {
			return n.Metric("klatch_store_operations_total", `verb="get`) // also get_many
		}
		readsBefore, requests := storeReads(), 0.0
		contenders = append(contenders, contender{build.name, []int{n.PID()}, func(b *testing.B, load string) sample {
			got := callSessions(b, n.API, load, count)
			requests += got.requests
			return got
		}})
		defer func() {
			reads, peak := (storeReads()-readsBefore)/requests, n.PeakMemory()
			b.Logf("%s: %d MiB resident, %.0f MiB cached, %.2f store reads per request",
				build.name, peak>>20, n.Metric("klatch_near_bytes")/(1<<20), reads)
			if build.path != *before && (reads > 0.1 || peak > memory*5/4) {
				b.Errorf("want at most 0.1 store reads per request, and 1.25 times %d MiB", memory>>20)
			}
			n.Kill() // a stop would first write the access times of all sessions that have been read
		}()
	}
	compare(b, contenders, "read")
}

// redisMemoryFor returns the peak resident bytes of a Redis that has stored count sessions as connect-redis does: each
// as JSON in one key that expires, without an index of users.
func redisMemoryFor(b *testing.B, count int) uint64 {
	address, pids := startDurableRedis(b, 0)
	conn := endpoint{address: address}.dial(b)
	defer conn.Close()
	for i := range count {
		text, err := json.Marshal(randomAttributes())
		check(b, err)
		check(b, conn.Send("SET", fmt.Sprintf("sess:%032d", i), text, "EX", 1800))
		if i%1000 == 0 {
			_, err = conn.Do("PING") // reads the replies so far, and returns the first error
			check(b, err)
		}
	}
	if stored, err := redis.Int(conn.Do("DBSIZE")); stored != count {
		b.Fatalf("DBSIZE = %d, %v, want %d", stored, err, count)
	}
	process, err := procfs.NewProc(pids[0])
	check(b, err)
	status, err := process.NewStatus()
	check(b, err)
	return status.VmHWM
}

// randomAttributes returns attributes of 1 KB in all.
func randomAttributes() map[string]string {
	attributes := map[string]string{}
	for i := range 9 {
		attributes[fmt.Sprint("name", i)] = strings.Repeat(rand.Text(), 4)
	}
	return attributes
}

// createSessions creates sessions of 1 KB, each with a user of its own, and returns their proofs. The secret of a
// session is its index.
func createSessions(b *testing.B, n *testcluster.Node, count int) []string {
	url := "http://" + n.API + "/v1/sessions"
	proofs, err := loadgen.Run(b.Context(), b.Logf, func(r *loadgen.Runner, proofs *[]string) {
		*proofs = make([]string, count)
		r.Run(loadgen.Workload{Clients: 32, Total: count, Do: func(_, i int) {
			body := map[string]any{
				"secret": fmt.Sprintf("%032d", i), "user": fmt.Sprintf("user%d@example.com", i),
				"attributes": randomAttributes(),
			}
			created := r.Send(loadgen.Request{Method: http.MethodPost, URL: url, Body: body})
			(*proofs)[i] = created.Header.Get("Klatch-Proof")
		}})
	})
	check(b, err)
	return proofs
}

// callSessions sends the load "read" or "save" to the sessions of createSessions for one turn. Saves need the proofs.
func callSessions(b *testing.B, address, load string, count int, proofs ...string) sample {
	return runWrk(b, "wrk", append([]string{"-c64", "http://" + address, "--", load, fmt.Sprint(count)}, proofs...)...)
}
