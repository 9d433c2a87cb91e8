//go:build e2e && linux

package e2e

import (
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"strings"
	"testing"
	"time"
)

// TestSoak injects one random fault after another into a loaded cluster for the duration given by -soak, checking after
// each that no data was lost. It writes resource usage to bin/soak.csv.
func TestSoak(t *testing.T) {
	if *soakFor == 0 {
		t.Skip("NOT TESTED: make soak runs this for an hour")
	}
	file, err := os.Create("../../bin/soak.csv")
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	fmt.Fprintln(file, "minutes,node,megabytes,files,goroutines,requests,failed")

	r, balancer := startFaulty(t)
	r.pause = 50 * time.Millisecond // an hour of history must fit in memory
	t.Logf("seed %d", *soakSeed)
	random := rand.New(rand.NewPCG(*soakSeed, 0))
	begin, requests, failed, count := time.Now(), 0, 0, 0
	for time.Since(begin) < *soakFor {
		f := faults[random.IntN(len(faults))]
		r.victim = r.nodes[random.IntN(3)]
		t.Logf("%s: %s happens to %s", time.Since(begin).Round(time.Second), f.name, r.victim.name)
		clients := f.round(r, balancer.nonsticky)
		requests, failed, count = requests+clients.requests, failed+len(clients.failures), count+1
		for _, n := range r.nodes[:3] {
			if err := n.sample(file, time.Since(begin), clients); err != nil {
				t.Error(err)
			}
		}
	}
	t.Logf("%d faults in %s; %d of %d requests failed", count, time.Since(begin).Round(time.Second), failed, requests)
}

// sample writes a CSV row with the node's resource usage and the request counts since the last sample.
func (n *netNode) sample(out io.Writer, at time.Duration, clients *counters) error {
	row := []string{fmt.Sprintf("%.2f", at.Minutes()), n.name}
	for _, metric := range []struct {
		name string
		unit float64
	}{{"process_resident_memory_bytes", 1 << 20}, {"process_open_fds", 1}, {"go_goroutines", 1}} {
		value, err := n.gauge(metric.name)
		if err != nil {
			return err
		}
		row = append(row, fmt.Sprintf("%.0f", value/metric.unit))
	}
	_, err := fmt.Fprintf(out, "%s,%d,%d\n", strings.Join(row, ","), clients.requests, len(clients.failures))
	return err
}
