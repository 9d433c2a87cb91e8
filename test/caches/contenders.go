package main

import (
	"context"
	"io"
	"os/exec"
	"path/filepath"
	"strconv"
	"time"

	"github.com/dgraph-io/ristretto/v2"
	"github.com/golang/groupcache"
	"github.com/maypok86/otter/v2"
	"github.com/olric-data/olric"
	"github.com/olric-data/olric/config"
	"github.com/redis/rueidis"

	"klatch"
	"klatch/internal/sys/reserve"
)

var contenders = []struct {
	name  string
	start func(ctx context.Context, dir string, s source) cache
}{
	{"klatch", startKlatch},
	{"otter", startOtter},
	{"ristretto", startRistretto},
	{"groupcache", startGroupcache},
	{"Olric, embedded", startOlric},
	{"Redis, cached by rueidis", startRedis},
}

// ttl applies to every cache that supports one.
const ttl = time.Hour

func startKlatch(ctx context.Context, dir string, s source) cache {
	store, gossip := "sqlite:"+filepath.Join(dir, "klatch.db"), loopback(freePort())
	a := must(klatch.Open(klatch.Config{Name: "a", Store: store, Gossip: gossip}))
	b := must(klatch.Open(klatch.Config{Name: "b", Store: store, Join: []string{gossip}}))
	await(func() bool { return a.Ready() && b.Ready() })
	load := func(_ context.Context, key string) (int64, error) { return s.version(key), nil }
	opts := klatch.CacheOptions[string, int64]{TTL: ttl}
	writer, reader := klatch.NewCache(a, "c", load, opts), klatch.NewCache(b, "c", load, opts)
	return cache{
		get:     func(key string) int64 { return must(reader.Get(ctx, key)) },
		changed: func(key string) { check(writer.Invalidate(ctx, key)) },
		close:   func() { check(b.Close()); check(a.Close()) },
	}
}

// unreachable returns a cache without cross-node invalidation.
func unreachable(get func(string) int64) cache { return cache{get, func(string) {}, func() {}} }

func startOtter(ctx context.Context, _ string, s source) cache {
	c := otter.Must(&otter.Options[string, int64]{
		MaximumSize: 10 * keyCount, ExpiryCalculator: otter.ExpiryWriting[string, int64](ttl),
	})
	load := otter.LoaderFunc[string, int64](func(_ context.Context, key string) (int64,
		error) {
		return s.version(key), nil
	})
	return unreachable(func(key string) int64 { return must(c.Get(ctx, key, load)) })
}

func startRistretto(_ context.Context, _ string, s source) cache {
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
func startGroupcache(ctx context.Context, _ string, s source) cache {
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

func startOlric(ctx context.Context, _ string, s source) cache {
	var peers []string
	start := func() (*olric.Olric, olric.DMap) {
		c, started := config.New("local"), make(chan struct{})
		c.BindAddr, c.BindPort, c.Peers = "127.0.0.1", freePort(), peers
		c.MemberlistConfig.BindAddr, c.MemberlistConfig.BindPort = "127.0.0.1", freePort()
		c.MemberlistConfig.AdvertisePort = c.MemberlistConfig.BindPort
		c.Logger, c.LogOutput, c.Started = nil, io.Discard, func() { close(started) }
		peers = append(peers, loopback(c.MemberlistConfig.BindPort))
		node := must(olric.New(c))
		go func() { check(node.Start()) }()
		<-started
		return node, must(node.NewEmbeddedClient().NewDMap("c"))
	}
	a, writer := start()
	b, reader := start()
	return cache{
		get:     func(key string) int64 { return must(must(reader.Get(ctx, key)).Int64()) },
		changed: func(key string) { check(writer.Put(ctx, key, s.version(key), olric.EX(ttl))) },
		close:   func() { check(b.Shutdown(ctx)); check(a.Shutdown(ctx)) },
	}
}

func startRedis(ctx context.Context, dir string, s source) cache {
	port := freePort()
	server := exec.Command("redis-server", "--bind", "127.0.0.1", "--port", strconv.Itoa(port), "--dir", dir)
	check(server.Start())
	connect := func() (client rueidis.Client) {
		await(func() bool {
			var err error
			client, err = rueidis.NewClient(rueidis.ClientOption{InitAddress: []string{loopback(port)}})
			return err == nil
		})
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
		close: func() { writer.Close(); reader.Close(); check(server.Process.Kill()) },
	}
}

func loopback(port int) string { return "127.0.0.1:" + strconv.Itoa(port) }

// freePort reserves a port until the process exits.
func freePort() int { return must(reserve.Ports(1)).First }

func await(ready func() bool) {
	for end := time.Now().Add(30 * time.Second); !ready(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(end) {
			panic("a server has not started")
		}
	}
}
