package cluster

import (
	"fmt"
	"slices"
	"syscall"
	"testing"
	"time"

	"klatch/proto"
)

// arrivals is a Handler that sends each notification to a channel.
type arrivals chan arrived

type arrived struct {
	version proto.Version
	at      time.Time
}

func (a arrivals) Apply(_ proto.Sender, item proto.Notification) {
	a <- arrived{item.(proto.Invalidate).Version, time.Now()}
}
func (a arrivals) RaiseBarrier(string) {}

// benchCluster starts a publisher and its peers on loopback.
func benchCluster(b *testing.B, peers int) (publisher *testNode, applied arrivals) {
	b.Helper()
	applied = make(arrivals, 1<<16)
	options := func(o *setup) {
		o.probeInterval, o.syncInterval = time.Second, 5*time.Second // the defaults
	}
	publisher = startNode(b, "n0", options)
	all := []*testNode{publisher}
	for i := range peers {
		all = append(all, startNode(b, fmt.Sprint("n", i+1), func(o *setup) {
			options(o)
			seeds(publisher)(o)
			o.Handler = applied
		}))
	}
	introduced(b, all...)
	return publisher, applied
}

var benchKey = proto.NewKey("tenant", proto.KindSession, "0123456789abcdefghijklmnopqrstu")

// urgent returns a notification that bypasses batching, to keep the linger delay out of the measurement.
func urgent(version proto.Version) proto.Notification {
	return proto.Invalidate{Key: benchKey, Version: version, Dead: true}
}

// BenchmarkPropagation measures the latency from Publish to Apply, per peer and for the slowest peer. Notifications
// that take over a second count as missed.
func BenchmarkPropagation(b *testing.B) {
	for _, peers := range []int{2, 9, 29} {
		b.Run(fmt.Sprintf("peers=%d", peers), func(b *testing.B) {
			publisher, applied := benchCluster(b, peers)
			var each, last []time.Duration
			missed := 0
			var version proto.Version
			for b.Loop() {
				version++
				begun := time.Now()
				publisher.Publish(urgent(version))
				delays := applied.await(version, peers, begun)
				each = append(each, delays...)
				if missed += peers - len(delays); len(delays) == peers {
					last = append(last, slices.Max(delays))
				}
			}
			report(b, "each", each)
			report(b, "last", last)
			b.ReportMetric(float64(missed), "missed")
		})
	}
}

// await returns one delay for each peer that applied the version within one second.
func (a arrivals) await(version proto.Version, peers int, begun time.Time) (delays []time.Duration) {
	timeout := time.NewTimer(time.Second)
	defer timeout.Stop()
	for len(delays) < peers {
		select {
		case got := <-a:
			if got.version == version {
				delays = append(delays, got.at.Sub(begun))
			}
		case <-timeout.C:
			return delays
		}
	}
	return delays
}

func report(b *testing.B, what string, delays []time.Duration) {
	if len(delays) == 0 {
		return
	}
	slices.Sort(delays)
	b.ReportMetric(float64(delays[len(delays)/2].Microseconds()), what+"-p50-µs")
	b.ReportMetric(float64(delays[len(delays)*99/100].Microseconds()), what+"-p99-µs")
}

// BenchmarkNotificationCPU measures CPU time per notification and peer, including sending, receiving and heartbeats,
// with and without batching.
func BenchmarkNotificationCPU(b *testing.B) {
	for _, peers := range []int{2, 9} {
		for _, batch := range []int{1, 10, 100} {
			b.Run(fmt.Sprintf("peers=%d/batch=%d", peers, batch), func(b *testing.B) {
				publisher, applied := benchCluster(b, peers)
				items := make([]proto.Notification, batch)
				var version proto.Version
				begun := cpuTime(b)
				for b.Loop() {
					version++
					for i := range items {
						items[i] = urgent(version)
					}
					publisher.Publish(items...)
					applied.await(version, peers*batch, time.Now())
				}
				spent := cpuTime(b) - begun
				b.ReportMetric(float64(spent.Microseconds())/float64(b.N*batch*peers), "cpu-µs/item/peer")
			})
		}
	}
}

// cpuTime returns the CPU time used by the process so far.
func cpuTime(b *testing.B) time.Duration {
	b.Helper()
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		b.Fatal(err)
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

func BenchmarkPublishAlone(b *testing.B) {
	n := startNode(b, "a", nil)
	item := proto.Notification(invalidate("x"))
	b.ReportAllocs()
	for b.Loop() {
		n.Publish(item)
	}
}

// BenchmarkCall measures a request and its reply.
func BenchmarkCall(b *testing.B) {
	client, mux := startNode(b, "a", nil), new(Mux)
	Handle(mux, echoMethod, echo)
	introduced(b, client, startNode(b, "b", func(o *setup) { seeds(client)(o); o.Mux = mux }))
	text := string(make([]byte, 100))
	b.ReportAllocs()
	for b.Loop() {
		if _, err := Call(b.Context(), client, "b", echoMethod, text); err != nil {
			b.Fatal(err)
		}
	}
}
