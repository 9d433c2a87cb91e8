package tenant

import (
	"sync"
	"sync/atomic"
)

// maxRemovals limits how many removals of unknown tenants this node remembers.
const maxRemovals = 1024

// removals remembers which tenants were removed according to news. News may be wrong, so the node then reads the log. Only a read
// that begins after the news can show whether the tenant was removed. So each read has a number, and each removal is noted with
// the number of the read that began last. The zero value is ready to use.
type removals struct {
	pending atomic.Bool // whether names has entries; if not, requests need no lock

	mu    sync.Mutex        // guards all below
	reads uint64            // how many reads have begun
	names map[string]uint64 // for each removed tenant, the number of the last read before the news
	// Requests for a removed tenant wait for one of these channels. The key is a number from names. A later successful read
	// closes the channel.
	done map[uint64]chan struct{}
}

// add notes that a tenant was removed according to news. known says whether this node knows the tenant. An unknown tenant is
// noted too, because a read that has already begun may still find it.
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

// wait returns nil if no removal of the tenant is noted. Otherwise it returns a channel. The channel is closed when a read of
// the log has shown whether the tenant was removed.
func (d *removals) wait(name string) <-chan struct{} {
	if !d.pending.Load() {
		return nil
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if read, ok := d.names[name]; ok {
		return d.done[read]
	}
	return nil
}

// begin gives the next number to a read that begins now.
func (d *removals) begin() uint64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.reads++
	return d.reads
}

// confirm is called after a successful read of the log. It forgets the removals that were noted before this read began, because
// the read has shown whether the tenants still exist.
func (d *removals) confirm(read uint64) {
	if !d.pending.Load() {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	for name, before := range d.names {
		if before < read {
			delete(d.names, name)
		}
	}
	for before, done := range d.done {
		if before < read {
			close(done)
			delete(d.done, before)
		}
	}
	d.pending.Store(len(d.names) > 0)
}
