//go:build e2e && linux

package bench

import (
	"flag"
	"net/http"
	"os/exec"
	"strings"
	"testing"
	"time"

	"klatch/internal/loadgen"
	"klatch/internal/testkit/testcluster"
)

var sessions = flag.Int("sessions", 10_000, "how many sessions Sizes and Millions create")

// BenchmarkSizes measures the memory, disk space and startup time of nodes with 1 KiB sessions, for
// docs/operations/capacity.md.
func BenchmarkSizes(b *testing.B) {
	store := embedded
	if *nodes == 1 {
		store = "sqlite:klatch.db" // in the node's directory
	}
	cluster := startCluster(b, *nodes, store, func(*testcluster.Node) []string { return nil })
	elapsed, err := loadgen.Run(b.Context(), b.Logf, func(r *loadgen.Runner, elapsed *time.Duration) {
		*elapsed = r.Run(loadgen.Workload{Clients: 128, Total: *sessions, Do: func(_, i int) {
			url := "http://" + cluster[i%len(cluster)].App + "/app?attributes=10&size=100"
			r.Send(loadgen.Request{Method: http.MethodPost, URL: url})
		}})
	})
	check(b, err)
	b.Logf("created %d sessions in %.1f s", *sessions, elapsed.Seconds())
	for _, n := range cluster {
		disk := strings.Fields(testcluster.Output(b, exec.Command("du", "-sm", n.Dir)))[0]
		entryBytes := n.Metric("klatch_near_bytes") / n.Metric("klatch_near_entries")
		b.Logf("%s: peak resident memory %d MiB, disk %s MiB, %.0f bytes per cache entry",
			n.Name, status(b, n.PID()).VmHWM>>20, disk, entryBytes)
	}

	n := cluster[0]
	startupAfter := func(stop func()) float64 {
		stop()
		start := time.Now()
		n.Restart()
		n.WaitReady()
		return time.Since(start).Seconds()
	}
	var afterKill, afterStop []float64
	for b.Loop() {
		afterKill = append(afterKill, startupAfter(n.Kill))
		afterStop = append(afterStop, startupAfter(n.Stop))
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(median(afterKill), "s/start-after-SIGKILL")
	b.ReportMetric(median(afterStop), "s/start-after-SIGTERM")
}
