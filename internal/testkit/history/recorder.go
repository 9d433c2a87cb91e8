package history

import (
	"sync"
	"time"

	"klatch/proto"
)

// Recorder records operations. It is safe for concurrent use. It keeps everything in memory, about 500 bytes for each
// operation.
type Recorder struct {
	now   func() time.Time
	start time.Time

	mu         sync.Mutex // guards the fields below
	last       time.Duration
	operations History
}

// NewRecorder returns a recorder. Its times count from this call. The clock now must never go back. You can use
// time.Now, also in a testing/synctest bubble.
func NewRecorder(now func() time.Time) *Recorder {
	return &Recorder{now: now, start: now()}
}

// stamp returns the current time. Each call returns a later time than the call before. In a synctest bubble no time
// passes during an operation, so the order of the calls decides. The caller holds the lock.
func (r *Recorder) stamp() time.Duration {
	r.last = max(r.now().Sub(r.start), r.last+1)
	return r.last
}

// Pending is an operation without an answer.
type Pending struct {
	recorder *Recorder
	id       int
}

// Begin records that a client is about to send a request. It ignores the fields of asked that belong to the answer.
// Until End is called, the outcome is Unknown.
func (r *Recorder) Begin(asked Operation) *Pending {
	r.mu.Lock()
	defer r.mu.Unlock()
	asked.ID = len(r.operations)
	asked.Outcome, asked.Version, asked.Lease, asked.Unconfirmed, asked.Note = Unknown, 0, 0, nil, ""
	asked.Start, asked.End = r.stamp(), 0
	r.operations = append(r.operations, asked)
	return &Pending{r, asked.ID}
}

// Answer is the answer to an operation.
type Answer struct {
	Outcome Outcome
	// Version is the version of the record that the operation wrote or read. After a conflict, it is the version in the
	// answer.
	Version proto.Version
	// Value is the text in the record that was read.
	Value string
	// Lease is the fencing token of the lease that was acquired.
	Lease proto.Version
	// Unconfirmed are the nodes that may not know of a delete yet. The answer to the delete lists them.
	Unconfirmed []string
	// Note is for the person who reads the history. It may be the text of an error.
	Note string
}

// End records the answer. A second call does nothing.
func (p *Pending) End(answer Answer) {
	r := p.recorder
	r.mu.Lock()
	defer r.mu.Unlock()
	o := &r.operations[p.id]
	if o.End > 0 {
		return
	}
	o.End = r.stamp()
	o.Outcome, o.Version, o.Lease, o.Unconfirmed, o.Note = answer.Outcome, answer.Version, answer.Lease, answer.Unconfirmed, answer.Note
	if o.reads() {
		o.Value = answer.Value
	}
}

// History returns the operations that were recorded so far.
func (r *Recorder) History() History {
	r.mu.Lock()
	defer r.mu.Unlock()
	return append(History(nil), r.operations...)
}
