package etcd_test

import (
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/embed"
	"go.uber.org/zap"

	"klatch/internal/telemetry/health"
	"klatch/store"
	"klatch/store/etcd"
)

func TestDeniedCompactionIsReportedUntilItIsCured(t *testing.T) {
	const quota, size = 16 << 20, 100 << 10
	for name, cure := range map[string]func(*testing.T, *server) error{
		"root": func(t *testing.T, s *server) error {
			grant := &etcdserverpb.AuthUserGrantRoleRequest{User: "app", Role: "root"}
			_, err := s.Server.UserGrantRole(s.Server.AuthStore().WithRoot(t.Context()), grant)
			return err
		},
		"etcd compacts": func(t *testing.T, s *server) error { // as its automatic compactor does
			_, err := s.Server.Compact(t.Context(), &etcdserverpb.CompactionRequest{Revision: 2})
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server, address := serveWithUser(t, func(config *embed.Config) { config.QuotaBackendBytes = quota })
			problems := health.New(zap.NewNop())
			s, err := connect(t, "etcd://"+address+"/shop",
				store.OpenOptions{User: "app", Password: store.FixedPassword("old"), Problems: problems})
			if err != nil {
				t.Fatal(err)
			}
			sweep := etcd.NewSweeper(s)
			fillAndSweep := func(share float64, wantProblem bool) {
				t.Helper()
				for fullness := 0.0; fullness < share; {
					_, err := s.Put(t.Context(), key("a"), make([]byte, size), store.PutOptions{TTL: time.Hour})
					server.Server.Backend().ForceCommit() // updates the size
					if err == nil {
						fullness, err = s.(store.Gauged).Fullness(t.Context())
					}
					if err != nil {
						t.Fatal(err)
					}
				}
				for range 12 { // enough to try a compaction
					if err := sweep(t.Context()); err != nil {
						t.Fatal(err)
					}
				}
				if problems.Has(health.CompactionDenied) != wantProblem {
					t.Fatalf("problems at %v of the quota = %v, want one: %v", share, problems.Now(), wantProblem)
				}
			}
			fillAndSweep(0.05, false)
			fillAndSweep(0.3, true)
			if text := problems.Now()[0].Text; !strings.Contains(text, "--auto-compaction-retention") {
				t.Errorf("problem = %q, want the cure", text)
			}
			if err := cure(t, server); err != nil {
				t.Fatal(err)
			}
			fillAndSweep(0, false)
			if name != "root" {
				fillAndSweep(0.55, true) // it compacts too rarely
			}
		})
	}
}
