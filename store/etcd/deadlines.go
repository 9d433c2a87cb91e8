package etcd

import (
	"hash/maphash"
	"sync/atomic"

	"klatch/store"
)

// deadlines caches the deadlines of recently read or written records. A write that replaces a cached revision can skip
// the liveness condition, and also the expiry index entry if one exists for the same bucket. This saves a fifth of the
// CPU time.
type deadlines [1 << 14]atomic.Pointer[expiry]

// expiry is the deadline of one revision of a record.
type expiry struct {
	key      string
	cas      store.CAS
	deadline int64
}

var seed = maphash.MakeSeed()

func (d *deadlines) slot(key string) *atomic.Pointer[expiry] {
	return &d[maphash.String(seed, key)%uint64(len(d))]
}

func (d *deadlines) add(key string, cas store.CAS, deadline int64) {
	d.slot(key).Store(&expiry{key, cas, deadline})
}

// of returns the deadline of a revision, or 0 if it is not known.
func (d *deadlines) of(key string, cas store.CAS) int64 {
	if known := d.slot(key).Load(); known != nil && known.cas == cas && known.key == key {
		return known.deadline
	}
	return 0
}
