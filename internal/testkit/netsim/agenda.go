package netsim

import (
	"cmp"
	"container/heap"
	"time"
)

// appointment is a function that the network calls at a given time.
type appointment struct {
	at  time.Time
	tie uint64 // of the link; decides the order of appointments with the same time
	seq uint64
	do  func(now time.Time) // called while the network is locked
}

// agenda is a heap of appointments. The earliest appointment is on top.
type agenda []appointment

func (a agenda) Len() int      { return len(a) }
func (a agenda) Swap(i, j int) { a[i], a[j] = a[j], a[i] }
func (a agenda) Less(i, j int) bool {
	return cmp.Or(a[i].at.Compare(a[j].at), cmp.Compare(a[i].tie, a[j].tie), cmp.Compare(a[i].seq, a[j].seq)) < 0
}

// Push implements heap.Interface.
func (a *agenda) Push(x any) { *a = append(*a, x.(appointment)) }

// Pop implements heap.Interface.
func (a *agenda) Pop() any {
	last := len(*a) - 1
	x := (*a)[last]
	(*a)[last] = appointment{} // frees the packet
	*a = (*a)[:last]
	return x
}

// at adds an appointment. The caller holds the network's lock.
func (n *Network) at(when time.Time, tie uint64, do func(now time.Time)) {
	if n.closed {
		return
	}
	n.made++
	heap.Push(&n.due, appointment{at: when, tie: tie, seq: n.made, do: do})
	if n.due[0].seq == n.made {
		select {
		case n.wake <- struct{}{}:
		default:
		}
	}
}

// run calls each appointment at its time. Only one runs at a time.
func (n *Network) run() {
	next := time.NewTimer(time.Hour)
	defer next.Stop()
	for {
		if wait, ok := n.keep(); ok {
			next.Reset(wait)
		}
		select {
		case <-n.stop:
			return
		case <-n.wake:
		case <-next.C:
		}
	}
}

// keep calls the appointments that are due. It returns the time until the next appointment. It reports false if there is no
// further appointment.
func (n *Network) keep() (wait time.Duration, ok bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for len(n.due) > 0 {
		now := time.Now()
		if wait := n.due[0].at.Sub(now); wait > 0 {
			return wait, true
		}
		heap.Pop(&n.due).(appointment).do(now)
	}
	return 0, false
}
