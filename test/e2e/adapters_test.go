//go:build e2e

package e2e

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"

	"github.com/alexedwards/scs/v2"
	"go.uber.org/zap"

	"klatch/internal/config"
	embedded "klatch/internal/node"
	"klatch/internal/sessionhttp"
	"klatch/internal/testkit"
	"klatch/internal/testkit/testcluster"
	"klatch/server"
	"klatch/session"
	"klatch/session/gorilla"
	scsstore "klatch/session/scs"
)

// Each subtest runs three applications behind a round-robin HAProxy. Each embeds a klatch node and uses the same
// session library (scs or gorilla), and all must see the same session.
func TestAdaptersShareSessionsBehindHAProxy(t *testing.T) {
	t.Parallel()
	programs := map[string]func(*session.Manager) http.Handler{
		"scs": func(m *session.Manager) http.Handler {
			sessions := scs.New()
			sessions.Store = scsstore.New(m, scsstore.Options{})
			return sessions.LoadAndSave(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				n := sessions.GetInt(r.Context(), "n") + 1
				sessions.Put(r.Context(), "n", n)
				fmt.Fprint(w, n)
			}))
		},
		"gorilla": func(m *session.Manager) http.Handler {
			store := gorilla.New(m, []byte(strings.Repeat("k", 32)))
			return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				s, err := store.Get(r, "visit")
				if err != nil {
					http.Error(w, err.Error(), http.StatusServiceUnavailable)
					return
				}
				n, _ := s.Values["n"].(int)
				s.Values["n"] = n + 1
				if err := s.Save(r, w); err != nil {
					http.Error(w, err.Error(), http.StatusServiceUnavailable)
					return
				}
				fmt.Fprint(w, n+1)
			})
		},
	}
	for library, program := range programs {
		t.Run(library, func(t *testing.T) {
			storeURL, seed := testcluster.SQLite(t), testkit.ReserveAddress(t)
			var servers []string
			for i, gossip := range []string{seed, testkit.ReserveAddress(t), testkit.ReserveAddress(t)} {
				n := runNode(t, fmt.Sprint("n", i+1), storeURL, gossip, seed)
				mux := http.NewServeMux()
				mux.HandleFunc("/readyz", func(http.ResponseWriter, *http.Request) {})
				mux.Handle("/app", http.NotFoundHandler()) // runHAProxy waits for a 404 from /app
				mux.Handle("/", program((*session.Manager)(sessionhttp.NewHandle(n.RequestScope()))))
				server := httptest.NewServer(mux)
				t.Cleanup(server.Close)
				servers = append(servers, fmt.Sprintf("NODE%d=%s", i+1, server.Listener.Addr()))
			}
			balancer := runHAProxy(t, servers...)
			jar, err := cookiejar.New(nil)
			if err != nil {
				t.Fatal(err)
			}
			client := &http.Client{Jar: jar, Timeout: maxWait}
			for i := range 50 {
				response, err := client.Get("http://" + balancer.nonsticky + "/")
				if err != nil {
					t.Fatal(err)
				}
				text, err := io.ReadAll(response.Body)
				response.Body.Close()
				if err != nil || string(text) != strconv.Itoa(i+1) {
					t.Fatalf("visit %d: got %q, %v", i+1, text, err)
				}
			}
		})
	}
}

// runNode runs an in-process node until the test ends.
func runNode(t *testing.T, name, storeURL, gossip, seed string) *embedded.Node {
	t.Helper()
	cfg := config.Default()
	cfg.Name, cfg.Cluster, cfg.Store, cfg.DrainGrace = name, "test", storeURL, 0
	cfg.HTTP, cfg.Admin, cfg.Gossip, cfg.Join = "127.0.0.1:0", "127.0.0.1:0", gossip, []string{seed}
	n, err := embedded.Start(t.Context(), cfg, embedded.ServersOf(server.New(server.Options{})), "test", zap.NewNop())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		ctx, stop := context.WithCancel(context.Background())
		stop()
		if err := n.Run(ctx); err != nil {
			t.Error(err)
		}
	})
	return n
}
