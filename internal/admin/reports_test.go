package admin

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"klatch/cluster"
	"klatch/internal/node/agent"
)

// readyCluster has three members, which report that they are ready.
type readyCluster struct{ Cluster }

func (readyCluster) Members() []cluster.Member {
	return []cluster.Member{{Name: "n1", Alive: true}, {Name: "n2", Alive: true}, {Name: "n3", Alive: true}}
}

func (readyCluster) Invoke(ctx context.Context, _ string, m cluster.MethodSpec, body []byte) ([]byte, error) {
	var mux cluster.Mux
	cluster.Handle(&mux, agent.ReportMethod, func(context.Context, int64) (agent.Report, error) {
		return agent.Report{Ready: true}, nil
	})
	return mux.Serve(ctx, m.Name, body)
}

func TestReportsRefreshAfterIdlePeriod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := Service{Cluster: readyCluster{}}
		for range 3 {
			nodes := s.Nodes(t.Context())
			if len(nodes) != 3 {
				t.Fatalf("got %d reports, want 3", len(nodes))
			}
			for _, n := range nodes {
				if n.Silent || !n.Ready || time.Since(n.Reported) > refreshEvery {
					t.Errorf("%s last reported at %s, want a fresh report", n.Name, n.Reported)
				}
			}
			time.Sleep(time.Hour)
		}
		s.Close()
	})
}
