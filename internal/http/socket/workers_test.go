package socket

import (
	"runtime"
	"sync/atomic"
	"testing"
)

func TestBacklogDoesNotReachTheScheduler(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	w := workers{next: make(chan func())}
	defer w.stop()
	var runnable atomic.Int64
	for range maxCalls {
		if got := runnable.Add(1); got > 2*freeCalls {
			t.Fatalf("%d tasks wait for the processor, want at most %d", got, 2*freeCalls)
		}
		w.start(func() { runnable.Add(-1) })
	}
}
