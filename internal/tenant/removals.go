package tenant

import (
	"maps"
	"sync"
	"sync/atomic"
)

// maxRemovals caps the pending removals of unknown tenants.
const maxRemovals = 1024

// removals tracks tenant removals that peers have announced but the log has not yet confirmed. Only a read that starts
// after the notification can confirm or refute it, so reads are numbered, and each removal is tagged with the latest
// read number. The zero value is ready to use.
type removals struct {
	pending atomic.Bool // names is not empty; lets requests skip the lock

	mu    sync.Mutex        // guards the fields below
	reads uint64            // number of reads started
	names map[string]uint64 // per tenant, the last read started before its notification
	// done holds the channels that requests wait on, keyed by the values of names. A later successful read closes them.
	done map[uint64]chan struct{}
}

// add records an announced removal. known reports whether this node knows the tenant. Unknown tenants are recorded too,
// because a read in flight may still find them.
func (d *removals) add(name string, known bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !known && len(d.names) >= maxRemovals {
		return
	}
	if d.names == nil {
		d.names, d.done = map[string]uint64{}, map[uint64]chan struct{}{}
	}
	d.names[name] = d.reads
	if d.done[d.reads] == nil {
		d.done[d.reads] = make(chan struct{})
	}
	d.pending.Store(true)
}

// wait returns nil if the tenant has no pending removal, or else a channel that is closed once a read of the log has
// settled it.
func (d *removals) wait(name string) <-chan struct{} {
	d.mu.Lock()
	defer d.mu.Unlock()
	if read, ok := d.names[name]; ok {
		return d.done[read]
	}
	return nil
}

// begin assigns a number to a read that is about to start.
func (d *removals) begin() uint64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.reads++
	return d.reads
}

// confirm is called after a successful read of the log. It clears the removals recorded before that read began, which
// the read has settled.
func (d *removals) confirm(read uint64) {
	if !d.pending.Load() {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	maps.DeleteFunc(d.names, func(_ string, before uint64) bool { return before < read })
	for before, done := range d.done {
		if before < read {
			close(done)
			delete(d.done, before)
		}
	}
	d.pending.Store(len(d.names) > 0)
}
