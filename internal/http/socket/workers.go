package socket

import "sync"

// workers runs tasks concurrently, and reuses up to freeCalls of its goroutines. A new goroutine has to grow its stack
// several times, which takes a sixth of the CPU time of a cached read. Only one goroutine may call its methods.
type workers struct {
	next    chan func() // unbuffered, so a send succeeds only if a goroutine is idle
	kept    int
	running sync.WaitGroup
}

// start runs task at once.
func (w *workers) start(task func()) {
	select {
	case w.next <- task:
		return
	default:
	}
	if w.kept == freeCalls {
		w.running.Go(task)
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
