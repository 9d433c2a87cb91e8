package browse

import (
	"context"
	"testing"

	"klatch/cluster"
	"klatch/internal/membership/inspect"
	"klatch/internal/record"
	"klatch/proto"
)

// twins are two nodes that give the same replies.
type twins struct{ mux cluster.Mux }

func (*twins) Members() []cluster.Member {
	return []cluster.Member{{Name: "n1", Alive: true}, {Name: "n2", Alive: true}}
}

func (p *twins) Invoke(ctx context.Context, _ string, m cluster.MethodSpec, body []byte) ([]byte, error) {
	return p.mux.Serve(ctx, m.Name, body)
}

func TestTopOmitsRatesThatRoundToZero(t *testing.T) {
	var peers twins
	cluster.Handle(&peers.mux, inspect.TopMethod, func(context.Context, inspect.Subject) (inspect.Top, error) {
		return inspect.Top{Hottest: []record.Ranked{
			{Key: proto.NewKey("t", proto.KindDocument, "warm"), Writes: 0.03},
			{Key: proto.NewKey("t", proto.KindDocument, "cold"), Reads: 0.02, Writes: 0.02},
		}}, nil
	})
	got := (&Browser{Peers: &peers}).Top(t.Context(), "", DefaultTop).Hottest
	if len(got) != 1 || got[0].ID != "warm" {
		t.Errorf("Hottest = %+v, want only warm", got)
	}
}
