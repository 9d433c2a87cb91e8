package etcd

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"

	"klatch/internal/concurrency/batch"
	"klatch/store/internal/driver"
)

const (
	// maxOps is etcd's default limit on operations per transaction, which includes those of the largest nested
	// transaction. A larger write is sent alone.
	maxOps = 128
	// maxBytes caps the batch size. Larger batches are no faster.
	maxBytes = 100 << 10
)

// writer performs all writes of a store. Writes queue up while a proposal is in flight.
type writer struct {
	proposer

	batch  []*write
	keys   map[string]*write // the batch's writes, by record key
	bytes  int
	widest int // operation count of the largest write in the batch
	// held contains the writes deferred from the last batch. etcd rejects a proposal that writes a key twice.
	held []*write
}

func newWriter(s *Store) *writer {
	receipt := s.opts.Prefix + receipts + fmt.Sprintf("%016x", rand.Uint64())
	return &writer{proposer: proposer{store: s, receipt: receipt}, keys: map[string]*write{}}
}

// run processes writes until the store is closed, then fails those still queued.
func (w *writer) run() {
	for w.gather() {
		again, err := w.propose(w.batch, w.bytes)
		w.dropOvertaken()
		w.held = append(again, w.held...)
		if errors.Is(err, errUnreachable) {
			w.refuse(unavailable(errUnreachable))
		}
	}
	batch.Finish(w.batch, driver.ErrClosed)
	batch.Finish(w.held, driver.ErrClosed)
	w.store.queue.Close(driver.ErrClosed)
}

// gather blocks until a write is pending, then builds the next batch. It returns false if the store is closing.
func (w *writer) gather() bool {
	clear(w.keys)
	clear(w.batch)
	w.batch = w.batch[:0]
	w.bytes = 0
	w.widest = 0
	held := w.held
	w.held = nil
	for _, next := range held {
		w.add(next)
	}
	if len(w.batch) == 0 {
		select {
		case <-w.store.queue.Ready():
			w.store.queue.Gather(maxOps)
		case <-w.store.closing.Done():
			return false
		}
	}
	for len(w.held) < maxOps {
		next, ok := w.store.queue.Pop()
		if !ok {
			break
		}
		w.add(next)
	}
	return w.store.closing.Err() == nil
}

// add adds a write to the batch, unless it was withdrawn. If it does not fit or has another pin, it is held for the
// next batch.
func (w *writer) add(next *write) {
	widest := max(w.widest, next.ops)
	ops := len(w.batch) + 1 + widest + 2 // the last two are the receipt and the transaction that checks the pin
	wait := len(w.batch) > 0 && (w.bytes+next.bytes > maxBytes || ops > maxOps || next.pin != w.batch[0].pin)
	if wait || slices.ContainsFunc(next.changes, func(c change) bool { return w.keys[c.key] != nil }) {
		w.held = append(w.held, next)
		return
	}
	if !next.Claim() {
		return
	}
	for i := range next.changes {
		w.keys[next.changes[i].key] = next
	}
	w.batch = append(w.batch, next)
	w.bytes += next.bytes
	w.widest = widest
}

// dropOvertaken fails the held writes whose preconditions the last batch has invalidated. As a result, only one of many
// writes to the same revision is sent.
func (w *writer) dropOvertaken() {
	w.held = slices.DeleteFunc(w.held, func(held *write) bool {
		for i := range held.changes {
			c := &held.changes[i]
			if by := w.keys[c.key]; by != nil && by.revision != 0 {
				if err := c.overtakenBy(by); err != nil {
					if held.Claim() {
						held.Finish(err)
					}
					return true
				}
			}
		}
		return false
	})
}

// refuse fails all pending writes with the last batch's error, so that none waits much longer than one batch.
func (w *writer) refuse(err error) {
	batch.Finish(w.held, err)
	w.held = nil
	batch.Finish(w.store.queue.Take(nil, func(*write) bool { return true }), err)
}
