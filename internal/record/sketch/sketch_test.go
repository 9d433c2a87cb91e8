package sketch

import (
	"fmt"
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"klatch/proto"
)

func key(n uint64) proto.Key { return proto.NewKey("t", proto.KindDocument, fmt.Sprint(n)) }

func TestSketchFindsHeavyHittersAndNeverOvercounts(t *testing.T) {
	const events = 200_000
	for _, skew := range []float64{1.01, 1.2, 2} {
		s, exact := New(), map[proto.Key]uint64{}
		zipf := rand.NewZipf(rand.New(rand.NewPCG(1, 2)), skew, 1, 1_000_000)
		for range events {
			k := key(zipf.Uint64())
			exact[k]++
			s.Add(k, "", Counts{1}, 0)
		}
		items, _ := s.Items(0)
		for k, want := range exact {
			// Misra-Gries loses at most a fifth of a bucket's events, which is far less than 1 % of all.
			if got := items[k].Counts[0]; got > want || want-got > events/100 {
				t.Errorf("skew %v: count of %s = %d, want %d or slightly less", skew, k.ID, got, want)
			}
		}
	}
}

func TestSketchCoversTwoWindows(t *testing.T) {
	s := New()
	s.Add(key(1), "one", Counts{1, 2}, Window/2)
	s.Add(key(1), "", Counts{10, 20}, Window+1)
	for now, want := range map[time.Duration]Item{
		2*Window - 1: {"one", Counts{11, 22}, 2},
		2 * Window:   {"", Counts{10, 20}, 1},
		3 * Window:   {},
	} {
		if items, _ := s.Items(now); items[key(1)] != want {
			t.Errorf("Items(%s) = %v, want %v", now, items, want)
		}
	}
	s.Add(key(1), "", Counts{5}, 2*Window) // reuses the memory of the first window
	items, covered := s.Items(2*Window + time.Second)
	if got := items[key(1)].Counts; got != (Counts{15, 20}) || covered != Window+time.Second {
		t.Errorf("got %v in %s, want [15 20] in 1m1s", got, covered)
	}
}

// A request reads its records in a fixed order, which a sampler that takes every nth event would resonate with.
func TestSamplerIsUnbiasedForPeriodicStreams(t *testing.T) {
	const events = 4_000_000 // in one second
	for _, period := range []uint64{2, 3, 4, 16} {
		var s Sampler
		estimates, samples := make([]uint64, period), 0
		for n := range uint64(events) {
			if weight := s.Pick(n); weight > 0 {
				s.Took(0)
				estimates[n%period] += weight
				samples++
			}
		}
		for i, got := range estimates {
			if want := float64(events / period); math.Abs(float64(got)-want) > want/8 {
				t.Errorf("period %d: estimate for position %d = %d, want about %v", period, i, got, want)
			}
		}
		if samples > events/200 {
			t.Errorf("period %d: %d samples, want at most %d", period, samples, events/200)
		}
		if s.Took(time.Second); s.Pick(1) != 1 {
			t.Error("the next second does not begin by sampling every event")
		}
	}
}
