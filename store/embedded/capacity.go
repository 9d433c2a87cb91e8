package embedded

import "sync/atomic"

// room is what the member of this node knows about its space.
type room struct {
	used atomic.Int64 // bytes of all records, as this node has measured them while it led; 0: not known

	noDisk    atomic.Bool // the disk of this node is full, and the store needs its member
	suspended atomic.Bool // the member of this node has stopped for a while
	lost      atomic.Bool // it has failed, and can only start again with the process

	corrupt   atomic.Pointer[string] // why the member must not use its data, and what to do; see setCorrupt
	abandoned atomic.Bool            // etcd has failed on corrupt data in this process
}

// memberOff reports whether this node must do without its own member.
func (r *room) memberOff() bool {
	return r.suspended.Load() || r.lost.Load() || r.corrupt.Load() != nil
}
