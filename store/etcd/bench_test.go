package etcd_test

import (
	"context"
	"fmt"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/etcd/server/v3/embed"

	"klatch/internal/platform"
	"klatch/proto"
	"klatch/store"
	"klatch/store/etcd"
	"klatch/store/sqlite"
)

const benchRecords = 4096

// BenchmarkStores saves and reads 1 kB sessions from 1, 16 and 256 goroutines. It compares a single etcd member, a
// three-member cluster accessed through all members, and SQLite.
func BenchmarkStores(b *testing.B) {
	for _, c := range []struct {
		name string
		open func(b *testing.B) []store.Store
	}{
		{"etcd", func(b *testing.B) []store.Store {
			server, _ := startWith(b, func(config *embed.Config) { config.UnsafeNoFsync = false })
			return []store.Store{server.open(b, etcd.Options{})}
		}},
		{"etcd3", func(b *testing.B) []store.Store {
			members := startCluster(b, func(config *embed.Config) { config.UnsafeNoFsync = false }).members
			return []store.Store{members[0].store, members[1].store, members[2].store}
		}},
		{"sqlite", func(b *testing.B) []store.Store {
			file, err := sqlite.Open(b.Context(), sqlite.Options{Path: filepath.Join(b.TempDir(), "bench.db")})
			if err != nil {
				b.Fatal(err)
			}
			b.Cleanup(func() { _ = file.Close() })
			return []store.Store{file}
		}},
	} {
		b.Run(c.name, func(b *testing.B) {
			stores := c.open(b)
			keys, tokens := fill(b, stores[0])
			for _, callers := range []int{1, 16, 256} {
				b.Run(fmt.Sprint("put-", callers), func(b *testing.B) {
					value := make([]byte, 1000)
					each(b, callers, func(i int) (err error) {
						opts := store.PutOptions{CAS: tokens[i], TTL: time.Hour}
						tokens[i], err = stores[i%len(stores)].Put(context.Background(), keys[i], value, opts)
						return err
					})
				})
				b.Run(fmt.Sprint("get-", callers), func(b *testing.B) {
					each(b, callers, func(i int) error {
						_, err := stores[i%len(stores)].Get(context.Background(), keys[i])
						return err
					})
				})
			}
		})
	}
}

func fill(b *testing.B, s store.Store) ([]proto.Key, []store.CAS) {
	keys, tokens := make([]proto.Key, benchRecords), make([]store.CAS, benchRecords)
	for i := range keys {
		id := fmt.Sprintf("%08x-0123456789abcdefghi", uint32(i)*2654435761)
		keys[i] = proto.NewKey("default", proto.KindSession, id)
	}
	var running sync.WaitGroup
	for w := range 64 {
		running.Go(func() {
			for i := w; i < benchRecords; i += 64 {
				var err error
				opts := store.PutOptions{TTL: time.Hour}
				if tokens[i], err = s.Put(context.Background(), keys[i], make([]byte, 1000), opts); err != nil {
					b.Error(err)
				}
			}
		})
	}
	running.Wait()
	return keys, tokens
}

// each spreads b.N calls of do over the given number of goroutines, each with its own records.
func each(b *testing.B, callers int, do func(i int) error) {
	b.ReportAllocs()
	before := platform.CPUTime()
	var done atomic.Int64
	var running sync.WaitGroup
	for w := range callers {
		running.Go(func() {
			for n := 0; done.Add(1) <= int64(b.N); n++ {
				if err := do(n*callers%benchRecords + w); err != nil {
					b.Error(err)
					return
				}
			}
		})
	}
	running.Wait()
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "ops/s")
	b.ReportMetric(float64((platform.CPUTime()-before).Microseconds())/float64(b.N), "cpu-µs/op")
}
