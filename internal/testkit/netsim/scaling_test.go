package netsim_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"klatch/cluster"
	"klatch/internal/testkit"
	"klatch/internal/testkit/netsim"
	"klatch/internal/testkit/noderecords"
	"klatch/proto"
)

var (
	scalingNodes = flag.String("scaling.nodes", "5", "comma-separated cluster sizes for TestScaling")
	scalingRates = flag.String("scaling.rates", "0,10,100,1000", "comma-separated cluster-wide writes per second")
	scalingTable = flag.String("scaling.table", "", "file to which TestScaling writes its table")
	scalingShare = flag.Bool("scaling.shared", false,
		"simulate non-sticky traffic: writers flush each invalidation, and their peers call Expedite")
)

// measureFor is how long the test measures each write rate, in virtual time.
const measureFor = 4 * time.Second

// logoutEvery is the number of writes per logout. A logout waits for all nodes to acknowledge it.
const logoutEvery = 25

// TestScaling simulates clusters of several sizes in virtual time. For each, it prints message and byte rates,
// propagation latency, and the staleness reported by cluster.Stats. It does not measure CPU time.
func TestScaling(t *testing.T) {
	testkit.Integration(t)
	rows := []string{
		"| nodes | loss | writes/s | packets/s per node | KiB/s per node | to a peer: p50 | p99 | " +
			"by a barrier | bound: p50 | highest | no trust |",
		"|---:|---:|---:|---:|---:|---:|---:|---:|---:|---:|---:|",
	}
	rates := numbers(t, *scalingRates)
	for _, nodes := range numbers(t, *scalingNodes) {
		for _, loss := range []float64{0, 0.2} {
			const seed = 1
			opts := netsim.Options{
				Seed:       seed,
				Conditions: netsim.Conditions{Delay: 100 * time.Microsecond, Jitter: 200 * time.Microsecond},
			}
			simulate(t, opts, func(t *testing.T, network *netsim.Network) {
				s := newScaled(t, network, nodes)
				defer s.stop()
				opts.Conditions.Loss = loss
				network.SetConditions(opts.Conditions)
				for _, rate := range rates {
					m := s.measure(rate)
					rows = append(rows, m.row(nodes, loss, rate))
					t.Log(rows[len(rows)-1])
					if m.open > 0 || loss == 0 && (m.covered > 0 || m.untrusted > 0) {
						t.Errorf("%d nodes, loss %v, %d writes/s: of %d deliveries, %d were covered by a barrier "+
							"and %d were missed; out of sync in %d of %d samples",
							nodes, loss, rate, len(m.took), m.covered, m.open, m.untrusted, len(m.bounds))
					}
				}
			})
		}
	}
	table := strings.Join(rows, "\n") + "\n"
	t.Log("\n" + table)
	if *scalingTable != "" {
		if err := os.WriteFile(*scalingTable, []byte(table), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

// Acknowledging a logout must not flush a node's own queue, or each logout would cost a frame per pair of nodes.
func TestConfirmationsDoNotBreakUpBatches(t *testing.T) {
	simulate(t, netsim.Options{Seed: 1}, func(t *testing.T, network *netsim.Network) {
		s := newScaled(t, network, 3)
		defer s.stop()
		const logouts = 500
		for range logouts {
			s.publish(0, 1, false)
			s.publish(1, 1, true)
			time.Sleep(time.Millisecond)
		}
		if batches := s.clusters[0].Stats().BatchesSent; batches > logouts/10 {
			t.Errorf("%d batches in half a second, want about one in 20 ms", batches)
		}
	})
}

func numbers(t *testing.T, list string) (all []int) {
	t.Helper()
	for text := range strings.SplitSeq(list, ",") {
		n, err := strconv.Atoi(text)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, n)
	}
	return all
}

// witness is a cluster.Handler that measures the time until each notification arrives or is covered by a staleness
// barrier. A notification's version is its publication time.
type witness struct {
	cluster *cluster.Cluster // set before it starts

	mu      sync.Mutex // guards the fields below
	due     map[proto.Version]bool
	took    []time.Duration
	covered int // notifications covered by a barrier
}

func (w *witness) expect(v proto.Version) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.due[v] = true
}

// Apply implements cluster.Handler.
func (w *witness) Apply(from proto.Sender, item proto.Notification) {
	if *scalingShare {
		w.cluster.Expedite(from)
	}
	v := item.(proto.Invalidate).Version
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.due[v] {
		delete(w.due, v)
		w.took = append(w.took, age(v))
	}
}

// RaiseBarrier implements cluster.Handler.
func (w *witness) RaiseBarrier(string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for v := range w.due {
		w.took = append(w.took, age(v))
		w.covered++
	}
	clear(w.due)
}

func age(v proto.Version) time.Duration { return time.Since(time.Unix(0, int64(v))) }

// take returns the latencies since the last call, and how many notifications were covered by a barrier or are still
// missing.
func (w *witness) take() (took []time.Duration, covered, open int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	took, covered, open = w.took, w.covered, len(w.due)
	w.took, w.covered = nil, 0
	clear(w.due)
	return took, covered, open
}

// scaled is a simulated cluster.
type scaled struct {
	t         *testing.T
	network   *netsim.Network
	clusters  []*cluster.Cluster
	witnesses []*witness // one for each node
	rand      *rand.Rand
}

func newScaled(t *testing.T, network *netsim.Network, nodes int) *scaled {
	t.Helper()
	s := &scaled{t: t, network: network, rand: rand.New(rand.NewPCG(1, 1))}
	for i := range nodes {
		transport, err := network.Transport(netsim.Addr(i + 1))
		if err != nil {
			t.Fatal(err)
		}
		w := &witness{due: map[proto.Version]bool{}}
		s.witnesses = append(s.witnesses, w)
		c, err := cluster.New(cluster.Options{
			Name:        fmt.Sprint("n", i+1),
			Incarnation: uint64(i + 1),
			Keys:        [][]byte{testKey},
			Transport:   transport,
			Seeds:       []string{netsim.Addr(1).String()},
		})
		if err != nil {
			t.Fatal(err)
		}
		w.cluster = c
		err = c.Start(cluster.Services{Handler: w, Meta: proto.NodeMeta{Release: "test"}})
		if err != nil {
			t.Fatal(err)
		}
		noderecords.Start(t, proto.Sender{Node: fmt.Sprint("n", i+1), Incarnation: uint64(i + 1)}, c.SetRegisteredNodes)
		s.clusters = append(s.clusters, c)
		time.Sleep(10 * time.Millisecond)
	}
	testkit.WaitFor(t, 2*time.Minute, "all are members and in sync", func() bool {
		for _, c := range s.clusters {
			if len(c.Members()) != nodes || !c.InSync(time.Now()) {
				return false
			}
		}
		return true
	})
	return s
}

func (s *scaled) stop() {
	for _, c := range s.clusters {
		c.Close()
	}
	time.Sleep(time.Minute)
}

// measured is the result for one write rate.
type measured struct {
	nodes         int
	sent          netsim.Counts
	took          []time.Duration // latency per notification and peer
	covered, open int             // notifications covered by a barrier, and never delivered
	bounds        []time.Duration // staleness samples from all nodes
	untrusted     int             // samples in which the node was out of sync
}

// measure publishes from random nodes at the given rate and returns the results.
func (s *scaled) measure(rate int) (m measured) {
	time.Sleep(3 * time.Second)
	before := s.network.Counts()
	m.nodes = len(s.clusters)
	const tick = time.Millisecond
	written := 0
	for i := range int(measureFor / tick) {
		for ; written < rate*i/int(time.Second/tick); written++ {
			s.publish(s.rand.IntN(m.nodes), proto.Version(time.Now().UnixNano()+int64(written%1000)),
				written%logoutEvery == 0)
		}
		if i%250 == 0 {
			s.sample(&m)
		}
		time.Sleep(tick)
	}
	m.sent = difference(s.network.Counts(), before)
	time.Sleep(6 * time.Second) // long enough to repair every lost batch, including a node's last
	for _, w := range s.witnesses {
		took, covered, open := w.take()
		m.took, m.covered, m.open = append(m.took, took...), m.covered+covered, m.open+open
	}
	slices.Sort(m.took)
	slices.Sort(m.bounds)
	return m
}

// publish publishes an item on a node.
func (s *scaled) publish(node int, v proto.Version, logout bool) {
	for i, w := range s.witnesses {
		if i != node {
			w.expect(v)
		}
	}
	item := proto.Invalidate{
		Key: proto.NewKey("tenant", proto.KindSession, "0123456789abcdefghijklmnopqrstu"), Version: v, Dead: logout,
	}
	if logout {
		go s.clusters[node].Confirm(s.t.Context(), item) // returns within a second
	} else {
		s.clusters[node].Publish(item)
	}
	if *scalingShare && !logout {
		s.clusters[node].Flush()
	}
}

// sample adds the current staleness of each node to m.
func (s *scaled) sample(m *measured) {
	for _, c := range s.clusters {
		stats := c.Stats()
		m.bounds = append(m.bounds, stats.Staleness)
		if !stats.InSync {
			m.untrusted++
		}
	}
}

func difference(after, before netsim.Counts) netsim.Counts {
	return netsim.Counts{
		PacketsSent:     after.PacketsSent - before.PacketsSent,
		PacketBytesSent: after.PacketBytesSent - before.PacketBytesSent,
		SegmentsSent:    after.SegmentsSent - before.SegmentsSent,
		StreamBytesSent: after.StreamBytesSent - before.StreamBytesSent,
	}
}

// row returns one line of the table. It adds 28 bytes of headers for each datagram, and 52 for each segment.
func (m measured) row(nodes int, loss float64, rate int) string {
	perNode := float64(m.nodes) * measureFor.Seconds()
	bytes := float64(m.sent.PacketBytesSent + 28*m.sent.PacketsSent + m.sent.StreamBytesSent + 52*m.sent.SegmentsSent)
	packets := float64(m.sent.PacketsSent + m.sent.SegmentsSent)
	p50, p99, covered := "–", "–", "–"
	if len(m.took) > 0 {
		p50, p99 = milliseconds(m.took[len(m.took)/2]), milliseconds(m.took[len(m.took)*99/100])
		covered = fmt.Sprintf("%.2f %%", 100*float64(m.covered)/float64(len(m.took)))
	}
	return fmt.Sprintf("| %d | %.0f %% | %d | %.0f | %.1f | %s | %s | %s | %.2f s | %.2f s | %.2f %% |",
		nodes, 100*loss, rate, packets/perNode, bytes/1024/perNode, p50, p99, covered,
		m.bounds[len(m.bounds)/2].Seconds(), m.bounds[len(m.bounds)-1].Seconds(),
		100*float64(m.untrusted)/float64(len(m.bounds)))
}

func milliseconds(d time.Duration) string {
	return fmt.Sprintf("%.2f ms", float64(d.Microseconds())/1000)
}
