package node

import "sync"

// stopReports tells those who wait for a node's shutdown how it has ended. It is safe for concurrent use.
type stopReports struct {
	mu      sync.Mutex // guards the fields below
	waiting []func(result error)
	stopped bool
	result  error
}

// AfterStop implements agent.Node.
func (n *Node) AfterStop(report func(result error)) {
	r := &n.stopReports
	r.mu.Lock()
	if !r.stopped {
		r.waiting = append(r.waiting, report)
		r.mu.Unlock()
		return
	}
	r.mu.Unlock()
	report(r.result)
}

// send calls the waiting functions. Call it once, before the process can exit.
func (r *stopReports) send(result error) {
	r.mu.Lock()
	r.stopped = true
	r.result = result
	r.mu.Unlock()
	for _, report := range r.waiting {
		report(result)
	}
}
