package clock

import (
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestDeadlinesFireOnceAtEarliestTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var deadlines Deadlines[string]
		begun := time.Now()
		expired := make(chan string, 10)
		set := func(key string, after time.Duration) {
			deadlines.Set(key, time.Now(), begun.Add(after), func(key string) {
				expired <- key + " " + time.Since(begun).String()
			})
		}
		set("a", 3*time.Second)
		set("a", 2*time.Second)
		set("a", 4*time.Second)
		set("b", time.Second)
		time.Sleep(10 * time.Second)
		set("a", 11*time.Second)
		set("b", 13*time.Second)
		time.Sleep(2 * time.Second)
		deadlines.Close()
		set("c", 13*time.Second)
		time.Sleep(10 * time.Second)
		synctest.Wait()
		close(expired)
		var got []string
		for one := range expired {
			got = append(got, one)
		}
		if want := []string{"b 1s", "a 2s", "a 11s"}; !slices.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	})
}

func TestDeadlinesIgnoreKeysOverLimit(t *testing.T) {
	deadlines := Deadlines[int]{Limit: 3}
	defer deadlines.Close()
	for key := range 10 {
		deadlines.Set(key, time.Now(), time.Now().Add(time.Hour), func(int) {})
	}
	if got := deadlines.Len(); got != 3 {
		t.Errorf("Len() = %d, want 3", got)
	}
}

func TestDeadlinesMatchModel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const keys = 50
		var deadlines Deadlines[int]
		defer deadlines.Close()
		fired := make(chan int, keys)
		model := map[int]time.Time{}
		random := rand.New(rand.NewPCG(1, 2))
		for step := range 10_000 {
			key, now := random.IntN(keys), time.Now()
			at := now.Add(time.Duration(random.IntN(200)-5) * time.Second)
			if random.IntN(20) == 0 {
				at = now.AddDate(1000, 0, 0) // beyond a time.Duration
			}
			known, exists := model[key]
			switch random.IntN(4) {
			case 0:
				deadlines.Cancel(key)
				delete(model, key)
			case 1:
				deadlines.Advance(key, now, at)
				if exists && at.Before(known) {
					model[key] = at
				}
			default:
				deadlines.Set(key, now, at, func(key int) { fired <- key })
				if !exists || at.Before(known) {
					model[key] = at
				}
			}
			time.Sleep(time.Second)
			synctest.Wait()

			var got, want []int
			for len(fired) > 0 {
				got = append(got, <-fired)
			}
			slices.Sort(got)
			for key := range keys {
				if at, ok := model[key]; ok && !at.After(time.Now()) {
					want = append(want, key)
					delete(model, key)
				}
			}
			if !slices.Equal(got, want) || deadlines.Len() != len(model) {
				t.Fatalf("step %d: %v fired and %d remain, want %v and %d",
					step, got, deadlines.Len(), want, len(model))
			}
		}
	})
}
