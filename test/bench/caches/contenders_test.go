//go:build e2e

package caches

import (
	"context"
	"io"
	"strconv"
	"testing"
	"time"

	"github.com/dgraph-io/ristretto/v2"
	"github.com/golang/groupcache"
	"github.com/maypok86/otter/v2"
	"github.com/olric-data/olric"
	"github.com/olric-data/olric/config"
	"github.com/redis/rueidis"

	"klatch"
	"klatch/internal/testkit"
	"klatch/internal/testkit/testcluster"
)

var contenders = []struct {
	name  string
	start func(*testing.B, source) cache
}{
	{"klatch", startKlatch},
	{"otter", startOtter},
	{"ristretto", startRistretto},
	{"groupcache", startGroupcache},
	{"olric", startOlric},
	{"rueidis", startRedis},
}

// ttl applies to every cache that supports one.
const ttl = time.Hour

func startKlatch(b *testing.B, s source) cache {
	ctx := b.Context()
	store, gossip := testcluster.SQLite(b), testkit.ReserveAddress(b)
	first := must(klatch.Open(klatch.Config{Application: "default", Store: store, Gossip: gossip}))
	b.Cleanup(func() { check(first.Close()) })
	second := must(klatch.Open(klatch.Config{Application: "default", Store: store, Join: []string{gossip}}))
	b.Cleanup(func() { check(second.Close()) })
	testkit.WaitFor(b, testcluster.Timeout, "ready nodes", func() bool { return first.Ready() && second.Ready() })
	load := func(_ context.Context, key string) (int64, error) { return s.version(key), nil }
	opts := klatch.CacheOptions[string, int64]{TTL: ttl}
	writer, reader := klatch.NewCache(first, "c", load, opts), klatch.NewCache(second, "c", load, opts)
	return cache{
		get:     func(key string) int64 { return must(reader.Get(ctx, key)) },
		changed: func(key string) { check(writer.Invalidate(ctx, key)) },
	}
}

// unreachable returns a cache without cross-node invalidation.
func unreachable(get func(string) int64) cache { return cache{get, func(string) {}} }

func startOtter(b *testing.B, s source) cache {
	ctx := b.Context()
	c := otter.Must(&otter.Options[string, int64]{
		MaximumSize: 10 * keyCount, ExpiryCalculator: otter.ExpiryWriting[string, int64](ttl),
	})
	load := otter.LoaderFunc[string, int64](func(_ context.Context, key string) (int64, error) {
		return s.version(key), nil
	})
	return unreachable(func(key string) int64 { return must(c.Get(ctx, key, load)) })
}

func startRistretto(_ *testing.B, s source) cache {
	c := must(ristretto.NewCache(&ristretto.Config[string, int64]{
		NumCounters: 100 * keyCount, MaxCost: 64 << 20, BufferItems: 64,
	}))
	return unreachable(func(key string) int64 {
		version, ok := c.Get(key)
		if !ok {
			version = s.version(key)
			c.SetWithTTL(key, version, 1, ttl)
		}
		return version
	})
}

// startGroupcache starts a single node, the most that one process can have. All hits are therefore local, which is its
// best case.
func startGroupcache(b *testing.B, s source) cache {
	ctx := b.Context()
	group := groupcache.NewGroup("c", 64<<20,
		groupcache.GetterFunc(func(_ context.Context, key string, to groupcache.Sink) error {
			return to.SetString(strconv.FormatInt(s.version(key), 10))
		}))
	return unreachable(func(key string) int64 {
		var text string
		check(group.Get(ctx, key, groupcache.StringSink(&text)))
		return must(strconv.ParseInt(text, 10, 64))
	})
}

func startOlric(b *testing.B, s source) cache {
	ctx := b.Context()
	var peers []string
	start := func() olric.DMap {
		c, started := config.New("local"), make(chan struct{})
		c.BindAddr, c.BindPort, c.Peers = "127.0.0.1", testkit.ReservePorts(b, 1), peers
		c.MemberlistConfig.BindAddr, c.MemberlistConfig.BindPort = "127.0.0.1", testkit.ReservePorts(b, 1)
		c.MemberlistConfig.AdvertisePort = c.MemberlistConfig.BindPort
		c.Logger, c.LogOutput, c.Started = nil, io.Discard, func() { close(started) }
		peers = append(peers, "127.0.0.1:"+strconv.Itoa(c.MemberlistConfig.BindPort))
		node := must(olric.New(c))
		go func() { check(node.Start()) }()
		<-started
		b.Cleanup(func() { check(node.Shutdown(context.Background())) })
		return must(node.NewEmbeddedClient().NewDMap("c"))
	}
	writer := start()
	reader := start()
	return cache{
		get:     func(key string) int64 { return must(must(reader.Get(ctx, key)).Int64()) },
		changed: func(key string) { check(writer.Put(ctx, key, s.version(key), olric.EX(ttl))) },
	}
}

func startRedis(b *testing.B, s source) cache {
	ctx := b.Context()
	server := testcluster.StartRedis(b)
	connect := func() rueidis.Client {
		client := must(rueidis.NewClient(rueidis.ClientOption{InitAddress: []string{server.Address}}))
		b.Cleanup(client.Close)
		return client
	}
	writer, reader := connect(), connect()
	return cache{
		get: func(key string) int64 {
			return must(reader.DoCache(ctx, reader.B().Get().Key(key).Cache(), ttl).AsInt64())
		},
		changed: func(key string) {
			check(writer.Do(ctx,
				writer.B().Set().Key(key).Value(strconv.FormatInt(s.version(key), 10)).Build()).Error())
		},
	}
}
