package session

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"klatch/internal/record"
	"klatch/internal/sessiondb"
	"klatch/internal/sessionhttp"
	"klatch/internal/testkit/fake"
	"klatch/store"
	"klatch/store/memory"
)

// The handler reads two attributes and sets one to its current value, so nothing is written.
func BenchmarkRequest(b *testing.B) {
	m := benchManager(b, memory.New(memory.Options{}))
	cookie := "klatch=" + benchSession(b, m).Token().Cookie()
	handler := middleware(m, sessionhttp.Policy{})(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s := stateOf(From(r)).use()
		s.Get("y")
		x, _ := s.Get("x")
		s.Set("x", x)
		w.WriteHeader(http.StatusNoContent)
	}))
	b.ReportAllocs()
	b.RunParallel(func(pb *testing.PB) {
		request := httptest.NewRequest(http.MethodGet, "/", nil)
		request.Header.Set("Cookie", cookie)
		for pb.Next() {
			resp := httptest.NewRecorder()
			if handler.ServeHTTP(resp, request); resp.Code != http.StatusNoContent {
				b.Fatal(resp.Code)
			}
		}
	})
}

func benchManager(b testing.TB, s store.Store) *sessiondb.Manager {
	b.Helper()
	engine := record.New(record.Options{Store: s, Publisher: fake.Publisher{}, Node: "n1", Writer: 1})
	m, err := sessiondb.New(sessiondb.Options{Records: engine})
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { _ = m.Close() })
	return m
}

func benchSession(b testing.TB, m *sessiondb.Manager) *sessiondb.Session {
	b.Helper()
	values := map[string]sessiondb.Value{"x": sessiondb.Bytes(nil), "y": sessiondb.Bytes(make([]byte, 400))}
	s, err := m.Create(b.Context(), sessiondb.Draft{Attributes: values})
	if err != nil {
		b.Fatal(err)
	}
	return s
}

// headerOnly is a ResponseWriter that does not allocate.
type headerOnly http.Header

func (h headerOnly) Header() http.Header { return http.Header(h) }

func (headerOnly) Write(p []byte) (int, error) { return len(p), nil }

func (headerOnly) WriteHeader(int) {}

func TestMiddlewareReadAllocations(t *testing.T) {
	records := memory.New(memory.Options{})
	defer records.Close()
	m := benchManager(t, records)
	request, w := httptest.NewRequest(http.MethodGet, "/", nil), headerOnly{}
	request.Header.Set("Cookie", "theme=dark; klatch="+benchSession(t, m).Token().Cookie())
	handler := middleware(m, sessionhttp.Policy{})(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if !From(r).Has("y") {
			t.Fatal("the session is missing")
		}
	}))

	allocations := testing.AllocsPerRun(1000, func() {
		clear(w)
		handler.ServeHTTP(w, request)
	})

	if allocations > 2 {
		t.Errorf("got %v allocations, want 2 (the exchange and the ID)", allocations)
	}
}
