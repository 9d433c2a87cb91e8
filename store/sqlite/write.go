package sqlite

import (
	"time"

	"klatch/internal/concurrency/batch"
	"klatch/store"
)

type verb byte

const (
	verbPut verb = iota
	verbDelete
	verbCheck
	verbTransact
	verbSweep
)

// write is an entry in the writer's queue. It copies its arguments, because the caller may return before the writer is
// done.
type write struct {
	batch.Request

	verb  verb
	key   []byte
	value []byte // never nil, because SQLite would store nil as NULL
	sum   int64  // checksum of key and value
	cas   store.CAS
	pin   store.Pin
	ttl   time.Duration
	rows  []int64  // for a sweep: rows to delete if they are still expired
	parts []*write // for a transaction: its changes, each with its own result

	row int64 // for a change of a transaction: the row that passed its precondition, which saves a second search

	// The result, set before Finish.
	newCAS  store.CAS
	deleted int // rows deleted by a sweep
	err     error
}

// keptBytes is the size of the largest buffer retained for reuse.
const keptBytes = 64 << 10

func newWrite() *write {
	return &write{value: make([]byte, 0, 1<<10)}
}

// prepare resets w for a new write. It keeps the buffers.
func (w *write) prepare(verb verb, cas store.CAS) {
	w.verb = verb
	w.cas = cas
	w.ttl = 0
	w.rows = nil
	w.key = w.key[:0]
	w.value = w.value[:0]
	w.pin = store.Pin{}
	w.reset()
}

// reset clears the result of an earlier attempt.
func (w *write) reset() {
	w.row = 0
	w.newCAS = 0
	w.deleted = 0
	w.err = nil
}
