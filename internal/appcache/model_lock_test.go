package appcache

import (
	"strconv"
	"sync/atomic"
)

// locks is a cache that no history invalidates.
var (
	locks             = Name{"shop", "locks"}
	lockKey, totalKey = locks.scope("klock"), locks.scope("ktotal")
)

func (n *testNode) beginCounting() request {
	r := n.begin()
	r.Name = locks
	return r
}

// counts has what the processes have done under their lock.
type counts struct{ holders, increments atomic.Int64 }

// countUnderLock takes the lock if that is free, increments the total, and releases the lock.
func (c *counts) countUnderLock(p *process) {
	switch taken := p.send(Add, lockKey, p.name); taken.Status {
	case Exists:
		return
	case Stored:
	default:
		p.t.Errorf("add = %+v, want the lock or its refusal", taken)
		return
	}
	if holders := c.holders.Add(1); holders > 1 {
		p.t.Errorf("the lock has %d holders, want one", holders)
	}
	p.work()
	if got, want := p.send(Incr, totalKey, "1"), c.increments.Add(1); got.Integer == nil || *got.Integer != want {
		p.t.Errorf("incr = %s, want %d", textOf(Item{Integer: got.Integer, Value: []byte(got.Status)}), want)
	}
	c.holders.Add(-1)
	if released := p.send(Delete, lockKey, ""); released.Status != Deleted {
		p.t.Errorf("delete = %+v, want the lock to be still there", released)
	}
}

func (c *counts) verify(r request) {
	if c.increments.Load() < 5 {
		r.t.Errorf("%d increments, want a history that counts", c.increments.Load())
	}
	r.want(totalKey, strconv.FormatInt(c.increments.Load(), 10))
}
