//go:build e2e && linux

package e2e

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"klatch/internal/sys/clock"
)

const (
	sampleInterval = 10 * time.Second
	// faultInterval is the mean time from a recovery to the next fault.
	faultInterval = 50 * time.Second
	// longestFault is long enough for an election, and for the peers to declare the victim failed.
	longestFault = 10 * time.Second
	// soakWarmUp is the time in which the clients' working set becomes stationary.
	soakWarmUp = 15 * time.Minute
)

// TestSoak runs mixed clients on three nodes with embedded storage for the duration given by -soak, and injects random
// faults. No acknowledged write may be lost, and the use of each resource must level off. Restarts hide leaks, so the
// first node is only frozen and partitioned. The samples go to bin/soak.csv.
//
// Violations do not end the run, since the curves help to explain them.
func TestSoak(t *testing.T) {
	if *soakFor == 0 {
		t.Skip("NOT TESTED: make soak runs this for an hour")
	}
	file, err := os.Create("../../bin/soak.csv")
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	load := newSoakLoad(t)
	r := startHeld(t, 3, load.flags()...)
	for _, n := range r.nodes { // room for four WAL segments, the database, and a snapshot from the leader
		if err := unix.Mount("", n.data(), "", unix.MS_REMOUNT, "size=1g"); err != nil {
			t.Fatal(err)
		}
	}
	r.voters(3)

	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	load.start(ctx, &running, r.nodes)
	var used usage
	running.Go(func() { used = sampleUsage(ctx, t, file, r.nodes) })
	injectRandomFaults(r, load)
	stop()
	running.Wait()

	load.check()
	if *soakFor < 3*soakWarmUp {
		t.Logf("NOT TESTED: whether the curves level off; that takes %s", 3*soakWarmUp)
		return
	}
	used.check(t, r.nodes)
}

// injectRandomFaults injects and repairs one fault after another, at least one, until -soak has elapsed.
func injectRandomFaults(r *faulty, load *soakLoad) {
	r.t.Logf("seed %d", *soakSeed)
	random := rand.New(rand.NewPCG(*soakSeed, 0))
	begin, counts := time.Now(), map[string]int{}
	left := func() time.Duration { return *soakFor - time.Since(begin) }
	for len(counts) == 0 || left() > 0 {
		f, victim := briefFaults[random.IntN(len(briefFaults))], r.nodes[random.IntN(len(r.nodes))]
		if f.name == "all" || victim == r.nodes[0] && f.name != "cut" && f.name != "freeze" {
			continue
		}
		pause := faultInterval/2 + time.Duration(random.Int64N(int64(faultInterval)))
		time.Sleep(max(min(pause, left()), 3*time.Second))
		r.victim = victim
		counts[f.name]++
		at, lasts := time.Since(begin), time.Duration(random.Int64N(int64(longestFault)))
		load.phase.Add(1)
		f.inject(r)
		time.Sleep(lasts)
		f.repair(r)
		took := r.until(time.Now(), "the cluster has not recovered", func() error {
			time.Sleep(250 * time.Millisecond)
			for _, n := range r.nodes {
				if err := n.hasVoters(len(r.nodes)); err != nil {
					return err
				}
			}
			return r.isHealthy()
		})
		load.phase.Add(1)
		r.t.Logf("%s: %s %s for %.1f s, recovered in %s", at.Round(time.Second), f.name, victim.name, lasts.Seconds(),
			took)
		if took == "never" { // another fault could cost the quorum
			time.Sleep(left())
		}
	}
	r.t.Logf("faults in %s: %v", time.Since(begin).Round(time.Second), counts)
}

// resources are the columns of soak.csv, after the time and the node. Each is a metric or the size of a directory.
var resources = []struct {
	name, metric, dir string
	unit              float64
}{
	// The garbage collector's goal is twice the live heap.
	{name: "live heap (MiB)", metric: "go_memstats_next_gc_bytes", unit: 2 << 20},
	{name: "RSS (MiB)", metric: "process_resident_memory_bytes", unit: 1 << 20},
	{name: "goroutines", metric: "go_goroutines", unit: 1},
	{name: "file descriptors", metric: "process_open_fds", unit: 1},
	{name: "database file (MiB)", metric: `klatch_store_bytes{part="file"}`, unit: 1 << 20},
	{name: "in use in the database (MiB)", metric: `klatch_store_bytes{part="used"}`, unit: 1 << 20},
	{name: "WAL (MiB)", dir: "etcd/member/wal", unit: 1 << 20},
	{name: "data directory (MiB)", dir: ".", unit: 1 << 20},
}

// usage holds one curve per node and resource.
type usage map[*netNode][]curve

// sampleUsage samples the nodes until ctx is done, and writes each sample to file at once.
func sampleUsage(ctx context.Context, t *testing.T, file *os.File, nodes []*netNode) usage {
	used, header := usage{}, "minutes,node"
	for _, n := range nodes {
		used[n] = make([]curve, len(resources))
	}
	for _, resource := range resources {
		header += "," + resource.name
	}
	begin, rows := time.Now(), header+"\n"
	for {
		for _, n := range nodes {
			values, err := n.sample(ctx)
			if err != nil { // the node is the victim of a fault; curve.level notices if too many samples are missing
				continue
			}
			at := time.Since(begin)
			rows += fmt.Sprintf("%.2f,%s", at.Minutes(), n.name)
			for i, value := range values {
				used[n][i] = append(used[n][i], point{at, value})
				rows += fmt.Sprintf(",%.1f", value)
			}
			rows += "\n"
		}
		if _, err := file.WriteString(rows); err != nil {
			t.Error(err)
		}
		if rows = ""; clock.Sleep(ctx, sampleInterval) != nil {
			return used
		}
	}
}

// sample returns the node's use of each of the resources.
func (n *netNode) sample(ctx context.Context) (values []float64, err error) {
	ctx, cancel := context.WithTimeout(ctx, soakTimeout)
	defer cancel()
	got, err := request(ctx, http.MethodGet, "http://"+n.admin+"/metrics", "")
	if err != nil {
		return nil, err
	}
	for _, resource := range resources {
		var value float64
		if resource.dir != "" {
			value = float64(dirBytes(filepath.Join(n.data(), resource.dir)))
		} else {
			value, err = metricValue(string(got.body), resource.metric)
		}
		if err != nil {
			return nil, err
		}
		values = append(values, value/resource.unit)
	}
	return values, nil
}

// check fails the test unless all curves level off. The level of a node that is restarted depends on how long it
// happens to run, so it may also rise to that of the first node.
func (u usage) check(t *testing.T, nodes []*netNode) {
	for i, resource := range resources {
		for _, n := range nodes {
			report, err := u[n][i].levelsOff(*soakFor, u[nodes[0]][i])
			if err != nil {
				t.Errorf("%s of %s: %v", resource.name, n.name, err)
			} else {
				t.Logf("%s of %s: %s", resource.name, n.name, report)
			}
		}
	}
}
