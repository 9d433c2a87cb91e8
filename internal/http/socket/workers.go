package socket

import (
	"runtime"
	"sync"
)

// workers runs tasks concurrently, and reuses up to freeCalls of its goroutines. A new goroutine has to grow its stack
// several times, which takes a sixth of the CPU time of a cached read. Only one goroutine may call its methods.
type workers struct {
	next    chan func() // unbuffered, so a send succeeds only if a goroutine is idle
	kept    int
	running sync.WaitGroup
}

// start runs task at once. If all the reused goroutines are busy, it also yields to the tasks that can run.
//
// Reading a request is much faster than serving it. Without the yield, a node that is short of CPU time would move the
// clients' backlog into its scheduler's queue. Each step of a save would wait behind it, until saves time out and are
// retried. With the yield, the backlog stays in the socket and fills the client's window.
func (w *workers) start(task func()) {
	select {
	case w.next <- task:
		return
	default:
	}
	if w.kept == freeCalls {
		w.running.Go(task)
		runtime.Gosched()
		return
	}
	w.kept++
	w.running.Go(func() {
		for task := range w.next {
			task()
		}
	})
	w.next <- task
}

// stop waits for the tasks, and ends the goroutines.
func (w *workers) stop() {
	close(w.next)
	w.running.Wait()
}
