package klatch_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strconv"
	"testing"
	"time"

	. "klatch"
	"klatch/internal/testkit"
	"klatch/internal/testkit/nodetest"
	"klatch/session"
)

func BenchmarkSessionRead(b *testing.B) {
	benchmarkSession(b, http.MethodGet, func(s *session.Current) int { return s.Int("visits") })
}

func BenchmarkSessionSave(b *testing.B) {
	benchmarkSession(b, http.MethodGet, func(s *session.Current) int { return s.Add("visits", 1) })
}

// Only the POST takes its session's turn.
func BenchmarkSessionChange(b *testing.B) {
	for _, method := range []string{http.MethodGet, http.MethodPost} {
		b.Run(method, func(b *testing.B) {
			benchmarkSession(b, method, func(s *session.Current) int {
				visits := s.Int("visits") + 1
				_ = s.Set("visits", visits) // a number is always valid
				return visits
			})
		})
	}
}

func benchmarkSession(b *testing.B, method string, visits func(*session.Current) int) {
	node := nodetest.Open(b, Config{Store: "memory:", Cookie: Cookie{Secure: SecureNever}})
	created, cookie, err := node.Sessions().Create(b.Context(), session.Draft{Values: map[string]any{"visits": 2}})
	if err != nil {
		b.Fatal(err)
	}
	testkit.WaitFor(b, 30*time.Second, "a read from memory", func() bool {
		before := nodetest.StoreOperations(node)
		_, err := node.Sessions().Load(b.Context(), created.ID(), session.LoadOptions{})
		return err == nil && node.Ready() && nodetest.StoreOperations(node) == before
	})
	handler := node.Middleware(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if visits(session.From(r)) < 2 {
			b.Fatal("the session is missing")
		}
	}))
	r := httptest.NewRequest(method, "/", nil)
	r.Header.Set("Cookie", "klatch="+cookie)
	b.ReportAllocs()
	for b.Loop() {
		w := httptest.NewRecorder()
		handler.ServeHTTP(w, r)
		if w.Code != http.StatusOK {
			b.Fatalf("status = %d, want 200", w.Code)
		}
	}
}

// Unlike in BenchmarkCacheHit, the entries do not fit in the CPU cache.
func BenchmarkCacheHitManyKeys(b *testing.B) {
	load := func(_ context.Context, key string) (int, error) { return strconv.Atoi(key) }
	cache := NewCache(nodetest.Open(b, Config{Store: "memory:"}), "numbers", load, CacheOptions[string, int]{})
	keys := make([]string, 1<<16)
	for i := range keys {
		keys[i] = strconv.Itoa(i)
	}
	if _, err := cache.GetMany(b.Context(), keys); err != nil {
		b.Fatal(err)
	}
	b.ReportAllocs()
	for i := 0; b.Loop(); i = (i + 7919) % len(keys) {
		if got, err := cache.Get(b.Context(), keys[i]); got != i {
			b.Fatalf("Get(%d) = %d, %v", i, got, err)
		}
	}
}
