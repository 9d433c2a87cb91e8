package history

import (
	"sync"
	"time"

	"klatch/proto"
)

// Recorder records operations in memory, at about 500 bytes each. It is safe for concurrent use.
type Recorder struct {
	now   func() time.Time
	start time.Time

	mu         sync.Mutex // guards the fields below
	last       time.Duration
	operations History
}

// NewRecorder returns a recorder whose times are relative to this call. now must be monotonic; time.Now works, also in
// a testing/synctest bubble.
func NewRecorder(now func() time.Time) *Recorder {
	return &Recorder{now: now, start: now()}
}

// timestamp returns a strictly increasing time. In a synctest bubble no time passes during an operation, so call order
// breaks ties. The caller holds the lock.
func (r *Recorder) timestamp() time.Duration {
	r.last = max(r.now().Sub(r.start), r.last+1)
	return r.last
}

// Pending is an operation in flight.
type Pending struct {
	recorder *Recorder
	id       int
}

// Begin records an invocation, ignoring the response fields of its argument. The outcome is Unknown until End is
// called.
func (r *Recorder) Begin(request Operation) *Pending {
	r.mu.Lock()
	defer r.mu.Unlock()
	request.ID = len(r.operations)
	request.Outcome, request.Version, request.Lease, request.Unconfirmed, request.Note = Unknown, 0, 0, nil, ""
	request.Start, request.End = r.timestamp(), 0
	r.operations = append(r.operations, request)
	return &Pending{r, request.ID}
}

// Response is the result of an operation.
type Response struct {
	Outcome Outcome
	// Version is the version written or read, or the one reported with a conflict.
	Version proto.Version
	// Value is the text that was read.
	Value string
	// Lease is the fencing token of the acquired lease.
	Lease proto.Version
	// Unconfirmed lists the nodes that did not acknowledge a delete.
	Unconfirmed []string
	// Note is free text for human readers, such as an error message.
	Note string
}

// End records the response. Further calls have no effect.
func (p *Pending) End(response Response) {
	r := p.recorder
	r.mu.Lock()
	defer r.mu.Unlock()
	o := &r.operations[p.id]
	if o.End > 0 {
		return
	}
	o.End = r.timestamp()
	o.Outcome, o.Version, o.Lease = response.Outcome, response.Version, response.Lease
	o.Unconfirmed, o.Note = response.Unconfirmed, response.Note
	if o.reads() {
		o.Value = response.Value
	}
}

// History returns the operations recorded so far.
func (r *Recorder) History() History {
	r.mu.Lock()
	defer r.mu.Unlock()
	return append(History(nil), r.operations...)
}
