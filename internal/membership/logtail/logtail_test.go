package logtail

import (
	"context"
	"slices"
	"strings"
	"testing"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"klatch/cluster"
)

// rings is a fake cluster of nodes n1 and n2. A node without a ring is unreachable.
type rings map[string]*Ring

func (rings) Members() []cluster.Member { return []cluster.Member{{Name: "n1"}, {Name: "n2"}} }

func (all rings) Invoke(ctx context.Context, member string, method cluster.MethodSpec, body []byte) ([]byte, error) {
	if all[member] == nil {
		return nil, cluster.ErrUnreachable
	}
	var mux cluster.Mux
	all[member].Register(&mux)
	return mux.Serve(ctx, method.Name, body)
}

func (all rings) start(name string) *zap.Logger {
	all[name] = New()
	log, _ := observer.New(zap.InfoLevel)
	return all[name].Tee(zap.New(log))
}

func TestReadReturnsEachLineOnce(t *testing.T) {
	all := rings{}
	n1, n2 := all.start("n1"), all.start("n2")
	var page Page
	expect := func(want ...string) {
		t.Helper()
		page = Read(t.Context(), all, page.Next)
		var got []string
		for _, l := range page.Lines {
			got = append(got, l.Node+" "+l.Message+string(l.Fields))
		}
		if got = append(got, page.Silent...); !slices.Equal(got, want) || page.Lost != 0 {
			t.Fatalf("got %q and %d lost lines, want %q", got, page.Lost, want)
		}
	}
	n2.With(zap.Int("a", 1)).Info("first", zap.Int("b", 2))
	n1.Debug("below the level")
	n1.Warn("second")
	expect(`n2 first{"a":1,"b":2}`, "n1 second")
	expect()

	partitioned := all["n2"]
	all["n2"] = nil
	n2.Info("alone")
	expect("n2")
	all["n2"] = partitioned
	expect("n2 alone")

	all.start("n2").Info("started again")
	expect("n2 started again")
}

func TestRingIsBoundedAndCountsLostLines(t *testing.T) {
	all := rings{}
	logger := all.start("n1")
	before := Read(t.Context(), all, nil)
	const lines = 100
	huge := strings.Repeat("<", maxBytes)
	for range lines {
		logger.Info(huge, zap.String("path", huge))
	}
	page := Read(t.Context(), all, before.Next)
	if len(page.Lines) == 0 || len(page.Lines)+int(page.Lost) != lines || all["n1"].bytes > maxBytes {
		t.Errorf("got %d lines in %d bytes and %d lost, want all accounted for within maxBytes",
			len(page.Lines), all["n1"].bytes, page.Lost)
	}
}
