package sessiondb

import (
	"cmp"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"

	"golang.org/x/sync/errgroup"

	"klatch/internal/record"
	"klatch/internal/testkit/fake"
	"klatch/store"
	"klatch/store/memory"
	"klatch/store/sqlite"
)

func BenchmarkLoadFromNearCache(b *testing.B) {
	m := benchManager(b, memory.New(memory.Options{}))
	tokens := make([]Token, 1000)
	for i := range tokens {
		tokens[i] = benchSession(b, m).Token()
	}
	b.ReportAllocs()
	b.ResetTimer()
	b.RunParallel(func(pb *testing.PB) {
		for i := 0; pb.Next(); i++ {
			token := &tokens[i%len(tokens)]
			if _, err := m.Load(b.Context(), token.Secret.ID(), LoadOptions{After: token.Version}); err != nil {
				b.Fatal(err)
			}
		}
	})
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "loads/s")
}

// Each of 64 writers updates its own session, and every save is synced to disk.
func BenchmarkDurableUpdate64Writers(b *testing.B) {
	disk, err := sqlite.Open(b.Context(), sqlite.Options{Path: filepath.Join(b.TempDir(), "klatch.db")})
	if err != nil {
		b.Fatal(err)
	}
	defer disk.Close()
	m := benchManager(b, disk)
	sessions := make([]*Session, 64)
	for i := range sessions {
		sessions[i] = benchSession(b, m)
	}
	b.ReportAllocs()
	b.ResetTimer()
	var done atomic.Int64
	var writers sync.WaitGroup
	for _, s := range sessions {
		writers.Go(func() {
			for n := done.Add(1); n <= int64(b.N); n = done.Add(1) {
				s.Set("x", Bytes([]byte(strconv.FormatInt(n, 10))))
				if err := m.Commit(b.Context(), s, Request{}); err != nil {
					b.Error(err)
					return
				}
			}
		})
	}
	writers.Wait()
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "updates/s")
}

func benchManager(b testing.TB, s store.Store) *Manager {
	b.Helper()
	engine := record.New(record.Options{Store: s, Publisher: fake.Publisher{}, Node: "n1", Writer: 1})
	m, err := New(Options{Records: engine})
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { _ = m.Close() })
	return m
}

func benchSession(b testing.TB, m *Manager) *Session {
	b.Helper()
	s, err := m.Create(b.Context(), Draft{Attributes: map[string]Value{"x": Bytes(nil), "y": Bytes(make([]byte, 400))}})
	if err != nil {
		b.Fatal(err)
	}
	return s
}

// Every write is synced to disk. A visit is a creation, a login and a logout.
func BenchmarkWithListener(b *testing.B) {
	for _, name := range []string{"Create", "Visit"} {
		for _, writers := range []int{1, 64} {
			b.Run(name+"/"+strconv.Itoa(writers), func(b *testing.B) { benchListened(b, writers, name == "Visit") })
		}
	}
}

func benchListened(b *testing.B, writers int, visit bool) {
	ctx := b.Context()
	disk, err := sqlite.Open(ctx, sqlite.Options{Path: filepath.Join(b.TempDir(), "klatch.db")})
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { _ = disk.Close() })
	m := benchManager(b, disk)
	b.ReportAllocs()
	b.ResetTimer()
	var running errgroup.Group
	running.SetLimit(writers)
	for i := range b.N {
		running.Go(func() error {
			s, _ := m.Start(Draft{Attributes: map[string]Value{"y": Bytes(make([]byte, 400))}})
			if err := cmp.Or(s.SetListener("shop"), m.Commit(ctx, s, Request{})); err != nil || !visit {
				return err
			}
			_, loginErr := m.Rotate(ctx, s, Login{User: strconv.Itoa(i)})
			_, logoutErr := m.Delete(ctx, s.ID())
			return cmp.Or(loginErr, logoutErr)
		})
	}
	if err := running.Wait(); err != nil {
		b.Fatal(err)
	}
}
