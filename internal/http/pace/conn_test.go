package pace

import (
	"bytes"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"klatch/internal/http/traffic"
)

// Coalescing must neither reorder a response nor hold back bytes that the handler has flushed.
func TestConnCoalescingDeliversFlushedBytes(t *testing.T) {
	content := make([]byte, 64<<10)
	_, _ = rand.NewChaCha8([32]byte{}).Read(content) // never fails
	rounds := make(chan [][]byte, 1)
	server := httptest.NewUnstartedServer(traffic.New("app").Handler("app", http.HandlerFunc(
		func(w http.ResponseWriter, _ *http.Request) {
			w.(http.Flusher).Flush()
			for parts := range rounds {
				for _, part := range parts {
					_, _ = w.Write(part) // the client detects a failure
				}
				w.(http.Flusher).Flush()
			}
		})))
	server.Listener, server.Config.ConnContext = Listener(server.Listener, 500), traffic.Connection
	server.Start()
	defer server.Close()
	defer close(rounds)
	response, err := (&http.Client{Timeout: time.Minute}).Get(server.URL)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()

	random := rand.New(rand.NewPCG(1, 1))
	for round := range 500 {
		var parts [][]byte
		for range 1 + random.IntN(3) { // sizes near the multiples of net/http's buffers
			parts = append(parts, content[round:][:max(1, random.IntN(8)*2048+random.IntN(21)-10)])
		}
		rounds <- parts
		want := bytes.Join(parts, nil)
		got := make([]byte, len(want))
		if n, err := io.ReadFull(response.Body, got); err != nil || !bytes.Equal(got, want) {
			t.Fatalf("round %d: got %d bytes and error %v, want the %d that were written", round, n, err, len(want))
		}
	}
}
