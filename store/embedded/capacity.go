package embedded

import "sync/atomic"

// storageState tracks the disk usage and health of the local member.
type storageState struct {
	used atomic.Int64 // total record bytes, measured while this node is the leader; 0 if unknown

	noDisk    atomic.Bool // the local disk is full, but the member is needed for quorum
	suspended atomic.Bool // the member is temporarily stopped
	lost      atomic.Bool // the member has failed and requires a process restart

	corrupt   atomic.Pointer[string] // why the data is unusable, and the remedy; see setCorrupt
	abandoned atomic.Bool            // etcd has already failed on corrupt data in this process
}

// memberOff reports whether the local member is out of service.
func (r *storageState) memberOff() bool {
	return r.suspended.Load() || r.lost.Load() || r.corrupt.Load() != nil
}
