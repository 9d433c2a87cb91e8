package identity

import (
	"testing"
	"time"
)

func TestWatcherStopsServingAfterAPause(t *testing.T) {
	w := NewWatcher(Options{})
	checked := time.Now()
	w.checked.Store(&checked)
	for pause, want := range map[time.Duration]bool{CheckInterval + CheckTimeout: true, NoticeTime: false} {
		if got := w.Holds(checked.Add(pause)); got != want {
			t.Errorf("Holds() after %v = %v, want %v", pause, got, want)
		}
	}
}
