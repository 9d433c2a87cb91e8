package sqlite_test

import (
	"context"
	"fmt"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"klatch/proto"
	"klatch/store"
	"klatch/store/sqlite"
)

const (
	benchRecords    = 16 << 10
	benchValueBytes = 500
)

// filled returns a store populated with sessions, along with their keys and CAS values.
func filled(b *testing.B) (*sqlite.Store, []proto.Key, []store.CAS) {
	b.Helper()
	s, err := sqlite.Open(context.Background(), sqlite.Options{Path: filepath.Join(b.TempDir(), "bench.db")})
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() {
		if err := s.Close(); err != nil {
			b.Error(err)
		}
	})
	keys, tokens := make([]proto.Key, benchRecords), make([]store.CAS, benchRecords)
	var writers sync.WaitGroup
	for w := range 64 {
		writers.Go(func() {
			value := make([]byte, benchValueBytes)
			for i := w; i < benchRecords; i += 64 {
				id := fmt.Sprintf("%08x-0123456789abcdefghi", i*2654435761)
				keys[i] = proto.NewKey("default", proto.KindSession, id)
				var err error
				opts := store.PutOptions{CAS: store.Absent, TTL: time.Hour}
				if tokens[i], err = s.Put(context.Background(), keys[i], value, opts); err != nil {
					b.Error(err)
					return
				}
			}
		})
	}
	writers.Wait()
	return s, keys, tokens
}

// BenchmarkPut64Writers simulates 64 concurrent requests saving sessions. Each save is fsynced and is conditional on
// the revision that its goroutine last wrote.
func BenchmarkPut64Writers(b *testing.B) {
	const writers = 64
	s, keys, tokens := filled(b)
	before := s.Stats()
	b.ReportAllocs()
	b.ResetTimer()
	var done atomic.Int64
	var running sync.WaitGroup
	for w := range writers {
		running.Go(func() {
			value := make([]byte, benchValueBytes)
			for n := w; done.Add(1) <= int64(b.N); n++ {
				// Writers own disjoint records, so there are no CAS conflicts. Each uses a different stride, so that
				// they do not write adjacent records at the same time.
				i := (n*(2*w+1)%(benchRecords/writers))*writers + w
				opts := store.PutOptions{CAS: tokens[i], TTL: time.Hour}
				cas, err := s.Put(context.Background(), keys[i], value, opts)
				if err != nil {
					b.Error(err)
					return
				}
				tokens[i] = cas
			}
		})
	}
	running.Wait()
	b.StopTimer()
	after := s.Stats()
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "puts/s")
	b.ReportMetric(float64(b.N)/float64(after.Transactions-before.Transactions), "puts/commit")
}

// BenchmarkPut saves sessions sequentially, so each commit holds a single write.
func BenchmarkPut(b *testing.B) {
	s, keys, tokens := filled(b)
	value := make([]byte, benchValueBytes)
	b.ReportAllocs()
	for i := 0; b.Loop(); i = (i + 1) % benchRecords {
		cas, err := s.Put(context.Background(), keys[i], value, store.PutOptions{CAS: tokens[i], TTL: time.Hour})
		if err != nil {
			b.Fatal(err)
		}
		tokens[i] = cas
	}
}

// BenchmarkGet reads sessions in parallel on all CPUs.
func BenchmarkGet(b *testing.B) {
	s, keys, _ := filled(b)
	b.ReportAllocs()
	b.ResetTimer()
	b.RunParallel(func(pb *testing.PB) {
		for i := 0; pb.Next(); i = (i + 257) % benchRecords {
			if _, err := s.Get(context.Background(), keys[i]); err != nil {
				b.Error(err)
				return
			}
		}
	})
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "gets/s")
}
