package record

import (
	"context"
	"crypto/ed25519"
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"
	"go.uber.org/zap"

	"klatch/cluster"
	"klatch/internal/platform"
	"klatch/internal/testkit"
	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store/memory"
)

var (
	benchNodes = flag.String("replication.nodes", "3", "the cluster sizes of BenchmarkReplication, separated by commas")
	benchIdle  = flag.Duration("replication.idle", 50*time.Millisecond,
		"how long BenchmarkReplication lets a cluster settle, and then measures its idle cost")
)

// groupInterval is the pause of a stream after a frame.
const groupInterval = 10 * time.Millisecond

// BenchmarkReplication measures what one write costs the whole cluster after its commit: encoding, sending, receiving
// and applying its invalidation and its replica, over loopback. With 0 bytes, there is only the invalidation. A group
// is the writes that share a frame. The cost of an idle cluster is subtracted. See
// docs/operations/capacity.md#large-clusters.
func BenchmarkReplication(b *testing.B) {
	for text := range strings.SplitSeq(*benchNodes, ",") {
		nodes, err := strconv.Atoi(text)
		if err != nil {
			b.Fatal(err)
		}
		b.Run("nodes="+text, func(b *testing.B) {
			c := startBenchCluster(b, nodes)
			time.Sleep(*benchIdle)
			began := readUsage()
			for range *benchIdle / groupInterval {
				time.Sleep(groupInterval)
			}
			idle := readUsage().since(began)
			for _, group := range []int{1, 16} {
				for _, bytes := range []int{0, 1 << 10, 4 << 10, 16 << 10} {
					b.Run(fmt.Sprintf("group=%d/bytes=%d", group, bytes), func(b *testing.B) {
						value, began := make([]byte, bytes), readUsage()
						for b.Loop() {
							sent := c.write(group, value)
							time.Sleep(groupInterval)
							c.await(b, sent)
						}
						busy, writes := readUsage().since(began), float64(b.N*group)
						periods := busy.seconds / idle.seconds
						b.ReportMetric((busy.cpuMicros-periods*idle.cpuMicros)/writes, "cpu-µs/write")
						b.ReportMetric((busy.bytes-periods*idle.bytes)/writes, "net-B/write")
					})
				}
			}
		})
	}
}

// usage is the wall time, the CPU time of the process, and the traffic of the host's loopback interface (0 except on
// Linux).
type usage struct{ seconds, cpuMicros, bytes float64 }

func readUsage() usage {
	u := usage{seconds: float64(time.Now().UnixMicro()) / 1e6, cpuMicros: float64(platform.CPUTime().Microseconds())}
	interfaces, _ := os.ReadFile("/proc/net/dev")
	_, loopback, _ := strings.Cut(string(interfaces), " lo:")
	_, _ = fmt.Sscan(loopback, &u.bytes)
	return u
}

func (u usage) since(old usage) usage {
	return usage{u.seconds - old.seconds, u.cpuMicros - old.cpuMicros, u.bytes - old.bytes}
}

// benchCluster is a writer and its peers.
type benchCluster struct {
	nodes   []*cluster.Cluster // the writer first
	keys    []proto.Key
	version proto.Version
	applied chan struct{}
}

// benchPeer passes the writer's messages to an engine.
type benchPeer struct {
	*Engine
	applied chan<- struct{}
}

func (p benchPeer) RaiseBarrier(string) { p.Engine.RaiseBarrier() }

func (p benchPeer) Apply(from proto.Sender, n proto.Notification) {
	invalidation := n.(proto.Invalidate)
	invalidation.Dead = false // see write
	p.Engine.Apply(from, invalidation)
	p.applied <- struct{}{}
}

func (p benchPeer) receive(from proto.Sender, payload []byte, began time.Time) {
	if r, err := proto.DecodeReplica(payload); err == nil {
		p.ApplyReplica(from, r, began)
		p.applied <- struct{}{}
	}
}

func startBenchCluster(b *testing.B, nodes int) *benchCluster {
	// memberlist does not wait for its goroutines, and a probe in flight runs until its timeout.
	earlier := goleak.IgnoreCurrent()
	b.Cleanup(func() { testkit.Eventually(b, time.Minute, func() error { return goleak.Find(earlier) }) })
	c := &benchCluster{applied: make(chan struct{}, 1<<16)}
	for i := range 256 {
		c.keys = append(c.keys, proto.NewKey(proto.DefaultTenant, proto.KindDocument, fmt.Sprintf("%032d", i)))
	}
	var publicKeys sync.Map
	var seeds []string
	for i := range nodes {
		socket, err := cluster.Listen(testkit.ReserveAddress(b), "", nil, zap.NewNop())
		if err != nil {
			b.Fatal(err)
		}
		socket.TLS().Close()
		b.Cleanup(func() { socket.Close() })
		p := benchPeer{applied: c.applied, Engine: newReplicatedNotes(Options{
			Store: memory.New(memory.Options{}), Publisher: fake.Publisher{},
			Replicate: func(proto.Replica, time.Time) {},
		}).engine}
		b.Cleanup(p.Close)
		node, err := cluster.New(cluster.Options{
			Name: fmt.Sprint("n", i), Incarnation: uint64(i + 1), Socket: socket, Seeds: seeds,
			Keys: [][]byte{make([]byte, 32)},
		})
		if err != nil {
			b.Fatal(err)
		}
		b.Cleanup(func() { node.Close() })
		publicKeys.Store(fmt.Sprint("n", i), node.PublicKey())
		err = node.Start(cluster.Services{
			Handler:  p,
			Channels: map[proto.Channel]cluster.ChannelHandler{proto.ChannelReplicas: p.receive},
			PeerKey: func(_ context.Context, peer proto.Sender) (ed25519.PublicKey, error) {
				// Streams between the peers would only use up file descriptors.
				if key, ok := publicKeys.Load(peer.Node); ok && (i == 0 || peer.Node == "n0") {
					return key.(ed25519.PublicKey), nil
				}
				return nil, errors.ErrUnsupported
			},
		})
		if err != nil {
			b.Fatal(err)
		}
		c.nodes = append(c.nodes, node)
		seeds = append(seeds, node.Address())
		// One at a time, because dozens of nodes that join at once would overload the process.
		testkit.WaitFor(b, time.Minute, "all nodes in sync, with streams from the writer", c.whole)
	}
	return c
}

func (c *benchCluster) whole() bool {
	behind := func(n *cluster.Cluster) bool {
		n.SetRegisteredNodes(time.Now(), nil) // there are no nodes besides the members
		return len(n.Members()) < len(c.nodes) || !n.InSync(time.Now())
	}
	return c.nodes[0].Stats().Streams.Peers == len(c.nodes)-1 && !slices.ContainsFunc(c.nodes, behind)
}

// write announces a group of writes, and returns the number of messages that each peer will apply.
func (c *benchCluster) write(group int, value []byte) int {
	writer, messages := c.nodes[0], group
	invalidations := make([]proto.Notification, group)
	for i := range invalidations {
		c.version++
		key := c.keys[int(c.version)%len(c.keys)]
		// A deletion is sent at once. So is an update with non-sticky traffic, but only up to a rate limit.
		invalidations[i] = proto.Invalidate{Key: key, Version: c.version, Dead: true}
		if len(value) > 0 {
			replica := proto.Replica{Key: key, CAS: uint64(c.version), Version: c.version, Value: value}
			writer.Send(proto.ChannelReplicas, replica.Encode(), time.Now())
			messages++
		}
	}
	writer.Publish(invalidations...)
	return messages
}

func (c *benchCluster) await(b *testing.B, messages int) {
	timeout := time.After(time.Minute)
	for range messages * (len(c.nodes) - 1) {
		select {
		case <-c.applied:
		case <-timeout:
			b.Fatal("a message was lost")
		}
	}
}
