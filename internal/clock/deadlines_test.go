package clock

import (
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
