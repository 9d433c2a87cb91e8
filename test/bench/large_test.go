//go:build e2e && linux

package bench

import (
	"cmp"
	"crypto/rand"
	"flag"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/prometheus/procfs"

	"klatch/internal/loadgen"
	"klatch/internal/testkit/payload"
	"klatch/internal/testkit/testcluster"
)

var (
	// With random values, three nodes write about 60 MB a second at this rate, all to one disk.
	saveRate     = flag.Int("rate", 50, "saves per second in LargeSessions")
	sessionBytes = flag.Int("session-size", 100_000, "`bytes` per session in LargeSessions")
	roam         = flag.Bool("roam", false, "send each visit of LargeSessions to the next node, not to its home")
)

const (
	largeSessions = 1000
	// minLevelingTime is the shortest run in which memory and disk must level off.
	minLevelingTime = 3 * time.Minute
	// maxRise is how much their peak in the last third of a run may exceed the peak before.
	maxRise = 0.15
)

// BenchmarkLargeSessions reads large sessions and saves one small attribute, at a fixed rate. It fails if a request
// does, or if memory or disk use keeps growing. For the binary of -before, it only logs that.
func BenchmarkLargeSessions(b *testing.B) {
	b.Run("realistic", oncePerBuild(func(b *testing.B, build build) { saveLargeSessions(b, build, payload.Realistic) }))
	b.Run("random", oncePerBuild(func(b *testing.B, build build) { saveLargeSessions(b, build, payload.Random) }))
}

func saveLargeSessions(b *testing.B, build build, value func(seed uint64, size int) []byte) {
	store := embedded
	if *nodes == 1 {
		store = "sqlite:klatch.db" // in the node's directory
	}
	cluster := startCluster(b, *nodes, store, func(n *testcluster.Node) []string {
		n.Program = build.path
		return nil
	})
	c := newCrowd(b, largeSessions, cluster)
	generate(b, loadgen.Workload{Clients: 1, Total: largeSessions}, func(client, user int) error {
		return c.save(client, c.home(user), user, "view", value(uint64(user), *sessionBytes))
	})

	length := cmp.Or(*duration, minLevelingTime)
	var stats loadgen.Stats
	var memory, disk []int64 // in MiB, of all nodes, once per second
	sampler := loadgen.Workload{Clients: 1, Period: time.Second, Do: func(_, _ int) {
		memory = append(memory, anonymousBytes(b, cluster)>>20)
		disk = append(disk, fileBytes(cluster)>>20)
	}}
	servers := contender{pids: pids(cluster)}
	cpu, written := servers.cpuSeconds(b), writtenBytes(b, cluster)
	sampler.While(b.Context(), func() { stats = c.readAndSave(b, length) })
	cpu, written = servers.cpuSeconds(b)-cpu, writtenBytes(b, cluster)-written

	saves := float64(stats.Count)
	b.Logf("%.1f saves per second, %d failed; p50 %.0f ms, p99 %.0f ms, longest %.0f ms",
		saves/length.Seconds(), stats.Errors, stats.P50, stats.P99, stats.Max)
	b.Logf("per save, on all nodes: %.2f ms of CPU time, %.0f KB written to disk", 1e3*cpu/saves, written/1e3/saves)
	fail := b.Errorf
	if build.name == "before" {
		fail = b.Logf
	}
	if stats.Errors > 0 {
		fail("%d requests failed, for example: %q", stats.Errors, stats.Samples)
	}
	if want := 0.98 * float64(*saveRate) * length.Seconds(); saves < want {
		fail("got %.0f saves, want at least %.0f", saves, want)
	}
	checkLevel := func(name string, curve []int64) {
		split := len(curve) * 2 / 3
		earlier, last := slices.Max(curve[:split+1]), slices.Max(curve[split:])
		b.Logf("peak %s of all nodes: %d MiB in the last third, %d MiB before", name, last, earlier)
		if length >= minLevelingTime && float64(last) > float64(earlier)*(1+maxRise) {
			fail("%s has not leveled off: %d", name, curve)
		}
	}
	checkLevel("memory", memory)
	checkLevel("disk use", disk)
}

// readAndSave has random users read their session and save a small attribute. Latencies count from when a request was
// due, so they include the time for which a stall has kept its client waiting.
func (c *crowd) readAndSave(b *testing.B, length time.Duration) loadgen.Stats {
	var recorder loadgen.Recorder
	gap := time.Second / time.Duration(*saveRate)
	load := loadgen.Workload{Clients: pacedClients, Duration: length, Stagger: gap, Period: pacedClients * gap}
	began := time.Now()
	load.Do = func(client, n int) {
		due := began.Add(time.Duration(n*pacedClients+client) * gap)
		user := c.pick(client, pacedClients)
		node := c.home(user)
		if *roam {
			node = (client + n) % len(c.cluster)
		}
		err := c.send(client, node, &c.cookies[user], http.MethodGet, "/v1/session", "")
		if err == nil {
			err = c.save(client, node, user, "n", fmt.Append(nil, n))
		}
		recorder.Add(time.Since(due), err)
	}
	load.Run(b.Context())
	return recorder.Stats()
}

// save sets an attribute to a JSON value, with the request that klatch's clients send.
func (c *crowd) save(client, node, user int, name string, value []byte) error {
	body := fmt.Sprintf(`{"attributes": {%q: %s}}`, name, value)
	return c.send(client, node, &c.cookies[user], http.MethodPost, "/v1/session/save", body,
		"Prefer: return=minimal", "Idempotency-Key: "+rand.Text())
}

// anonymousBytes returns the nodes' resident memory without mapped files, which the kernel can reclaim.
func anonymousBytes(b *testing.B, cluster testcluster.Cluster) (sum int64) {
	for _, n := range cluster {
		sum += int64(status(b, n.PID()).RssAnon)
	}
	return sum
}

// fileBytes returns the size of the nodes' directories.
func fileBytes(cluster testcluster.Cluster) (sum int64) {
	for _, n := range cluster {
		_ = filepath.WalkDir(n.Dir, func(path string, _ fs.DirEntry, _ error) error { // files come and go
			if info, err := os.Stat(path); err == nil {
				sum += info.Size()
			}
			return nil
		})
	}
	return sum
}

// writtenBytes returns how much the nodes have written to disk.
func writtenBytes(b *testing.B, cluster testcluster.Cluster) (sum float64) {
	for _, n := range cluster {
		process, err := procfs.NewProc(n.PID())
		check(b, err)
		counts, err := process.IO()
		check(b, err)
		sum += float64(counts.WriteBytes)
	}
	return sum
}
