package node

import (
	"net/http"
	"strings"
	"sync"
	"testing"
)

func TestListenersLimitTheRequestHeader(t *testing.T) {
	t.Parallel()
	n := startListeners(t).plain
	var clients sync.WaitGroup
	for _, listener := range []string{"http", "admin", "app"} {
		clients.Go(func() {
			// net/http allows 4 KiB more than the limit.
			statuses := map[int]int{63 << 10: http.StatusOK, 73 << 10: http.StatusRequestHeaderFieldsTooLarge}
			for size, want := range statuses {
				padding := "Padding: " + strings.Repeat("x", size)
				got := n.send(t, listener, "localhost", http.MethodGet, "/healthz", "", padding)
				if got.status != want {
					t.Errorf("%s: status for a header of %d bytes = %d, want %d", listener, size, got.status, want)
				}
			}
		})
	}
	clients.Wait()
}

func TestVisitorListenersDoNotServeTheAPI(t *testing.T) {
	t.Parallel()
	n := startListeners(t).plain
	for _, path := range []string{"/v1/users/ann/sessions", "/v1/cluster", "/metrics"} {
		get := func(listener string) reply { return n.send(t, listener, "shop.example", http.MethodGet, path, "") }
		if got := get("admin"); got.status != http.StatusOK {
			t.Errorf("admin: GET %s = %d, want 200", path, got.status)
		}
		if got := get("app"); got.status != http.StatusNotFound {
			t.Errorf("app: GET %s = %d, want 404", path, got.status)
		}
	}
}
