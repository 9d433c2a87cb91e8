package quota

import (
	"context"
	"errors"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"
	"go.uber.org/zap"

	"klatch/internal/telemetry/health"
	"klatch/proto"
	"klatch/store"
	"klatch/store/memory"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// gauged is a store that reports a given fullness and counts the records that it lists.
type gauged struct {
	*memory.Store
	percent, listed atomic.Int64
}

func (g *gauged) Fullness(context.Context) (float64, error) {
	return float64(g.percent.Load()) / 100, nil
}

func (g *gauged) List(ctx context.Context, prefix proto.Key, visit func(proto.Key, store.Record) error) error {
	return g.Store.List(ctx, prefix, func(key proto.Key, r store.Record) error {
		g.listed.Add(1)
		return visit(key, r)
	})
}

// meters returns a store and the meters of its nodes, with limits for tenant t.
func meters(t *testing.T, nodes int, limits Limits) (*gauged, []*Meter) {
	s := &gauged{Store: memory.New(memory.Options{})}
	t.Cleanup(func() { s.Close() })
	all := make([]*Meter, nodes)
	for i := range all {
		all[i] = New(Options{
			Store: s, Problems: health.New(zap.NewNop()),
			Values: func(context.Context, Reclaim) (Usage, error) { return Usage{}, nil },
			Nodes:  func() (int, bool) { return nodes, i == 0 },
		})
		all[i].SetLimits("t", "shop", limits)
		t.Cleanup(all[i].Close)
	}
	return s, all
}

// create stores a record of 1000 bytes if the meter admits it.
func create(t *testing.T, m *Meter, kind proto.Kind, id int) error {
	defer synctest.Wait()
	key := proto.NewKey("t", kind, strconv.Itoa(1e8+id))
	charge := Charge{Tenant: "t", Class: ClassOf(kind), New: 1000}
	if err := m.Admit(t.Context(), charge); err != nil {
		return err
	}
	synctest.Wait() // a measurement that Admit has started misses this write
	_, err := m.opts.Store.Put(t.Context(), key, make([]byte, 990), store.PutOptions{TTL: store.Forever})
	m.Settle(err == nil, charge)
	return err
}

func TestMeterEnforcesQuotaAcrossNodes(t *testing.T) {
	const records = 200
	writers := map[string]func(i int) int{
		"one node":    func(int) int { return 1 },
		"round robin": func(i int) int { return i % 3 },
		"in turns":    func(i int) int { return i / 70 % 3 },
	}
	for name, writer := range writers {
		for _, kind := range []proto.Kind{proto.KindSession, proto.KindDocument} {
			t.Run(name+"/"+kind.String(), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					s, all := meters(t, 3, Limits{Sessions: records * 1000, Documents: records * 1000})
					stored := 0
					for i := range 5 * records {
						if err := create(t, all[writer(i)], kind, i); err == nil {
							stored++
						} else if !errors.Is(err, ErrExceeded) || stored < records {
							t.Fatalf("after %d records: got %v, want room for %d", stored, err, records)
						}
					}
					if stored > records*5/4 {
						t.Errorf("stored %d records, want at most %d", stored, records*5/4)
					}
					if listed := s.listed.Load(); listed > 30*records {
						t.Errorf("listed %d records, want at most %d", listed, 30*records)
					}
				})
			})
		}
	}
}

func TestMeterAtQuotaAdmitsDeletesAndSessionUpdates(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, all := meters(t, 1, Limits{Sessions: 1, Documents: 1, Redis: 1})
		for class := range classes {
			for _, c := range []struct {
				old, new int64
				refused  bool
			}{
				{0, 100, class != Internal}, {100, 200, class == Documents || class == Redis},
				{100, 100, false}, {100, 0, false}, {0, 0, false},
			} {
				err := all[0].Admit(t.Context(), Charge{"t", class, c.old, c.new})
				if errors.Is(err, ErrExceeded) != c.refused {
					t.Errorf("%s from %d to %d bytes: got %v, want refused: %v", class, c.old, c.new, err, c.refused)
				}
			}
		}
	})
}

func TestMeterReservesSpaceForSessions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, all := meters(t, 1, Limits{})
		refusedFrom := map[Charge]int64{ // percent; 0 for never
			{"t", Redis, 5000, 5000}: 70, {"t", Redis, 0, 5000}: 70, {"t", Redis, 0, 200}: 90,
			{"t", RedisSessions, 0, 5000}: 100,
			{"t", Redis, 200, 201}:        0, {"t", Redis, 5000, 0}: 0, {"t", RedisSessions, 200, 5000}: 0,
			{"t", Internal, 0, 200}: 0,
		}
		for _, percent := range []int64{0, 69, 70, 90, 100, 120, 10} {
			s.percent.Store(percent)
			time.Sleep(2 * watchInterval)
			for c, from := range refusedFrom {
				err := all[0].Admit(t.Context(), c)
				if want := from > 0 && percent >= from; errors.Is(err, store.ErrFull) != want {
					t.Errorf("Admit(%v) at %d%% = %v, want refused: %v", c, percent, err, want)
				}
			}
		}
		time.Sleep(2 * surveyInterval)
		if all[0].opts.Problems.Has(health.QuotaFull) {
			t.Error("the alert is still raised, although the store has room again")
		}
	})
}

func TestMeterReportsUsageAndAlerts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, all := meters(t, 2, Limits{Sessions: 1000 * 1000})
		for _, step := range []struct{ from, to int }{{0, 790}, {790, 800}} {
			for i := step.from; i < step.to; i++ {
				err := errors.Join(create(t, all[1], proto.KindSession, i), create(t, all[1], proto.KindUser, i))
				if err != nil {
					t.Fatal(err)
				}
			}
			s.listed.Store(0)
			time.Sleep(minInterval)
			if listed := s.listed.Load(); listed > 2*sampleRecords {
				t.Errorf("listed %d records, want one sample of each kind", listed)
			}
			want := Usage{Sessions: int64(step.to) * 1000, Internal: int64(step.to) * 1000}
			time.Sleep(minInterval)
			if got := all[0].Tenants(); len(got) != 1 || got[0].Name != "shop" || got[0].Usage != want {
				t.Errorf("Tenants() = %v, want shop with %v", got, want)
			}
			if got := all[0].opts.Problems.Has(health.QuotaFull); got != (step.to == 800) {
				t.Errorf("with %d of 1000 sessions, the alert is raised: %v", step.to, got)
			}
		}
	})
}

func TestAdmitDoesNotAllocate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, all := meters(t, 1, Limits{Redis: 1 << 30})
		tenant := string([]byte("t"))
		admit := func() { _ = all[0].Admit(t.Context(), Charge{tenant, Redis, 0, 100}) }
		admit()
		synctest.Wait()
		if got := testing.AllocsPerRun(100, admit); got != 0 {
			t.Errorf("Admit allocates %v times, want 0", got)
		}
	})
}
