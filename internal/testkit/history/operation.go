package history

import (
	"fmt"
	"strings"
	"time"

	"klatch/proto"
)

// Kind is the type of an operation.
type Kind string

// The kinds of operations.
const (
	Read   Kind = "read"
	Create Kind = "create"
	Write  Kind = "write" // without a condition on the version
	CAS    Kind = "cas"   // a write that requires the version Operation.Expect; also a save under a lease
	Delete Kind = "delete"
	Take   Kind = "take" // acquire the lease and read the record
	Free   Kind = "free" // release the lease; the client may have lost it before
)

// These are the consistency levels of reads, as in the HTTP API.
const (
	Local   = "local"
	Session = "session"
	Latest  = "latest"
)

// Outcome is the result of an operation, as far as the client knows.
type Outcome string

// The outcomes of operations.
const (
	// OK means that the operation was done. A delete is also OK if the record was deleted before.
	OK Outcome = "ok"
	// Absent means that there is no record. Nothing was written.
	Absent Outcome = "absent"
	// Conflict means that the record has another version. Nothing was written.
	Conflict Outcome = "conflict"
	// Failed means that the operation was certainly not done. The answer does not describe the record.
	Failed Outcome = "failed"
	// Unknown means that the operation may have been done, or may still be done later.
	Unknown Outcome = "unknown"
)

// Operation is one request of a client, and its answer. A version of zero means "none".
type Operation struct {
	// ID numbers the operations of a history, in the order of their start.
	ID int `json:"id"`
	// Client is the name of the client that sent the request. A client waits for each answer before it sends its next
	// request.
	Client string `json:"client"`
	// Node is the node that got the request.
	Node string `json:"node"`
	// Key is the key of the record.
	Key  string `json:"key"`
	Kind Kind   `json:"kind"`
	// Level is the consistency level of a read.
	Level string `json:"level,omitempty"`

	// Start and End are the times of the request and the answer, since the start of the recorder. All times in a history
	// are different. End is zero if there was no answer.
	Start time.Duration `json:"start"`
	End   time.Duration `json:"end,omitempty"`

	// Token is the last version that the client had seen. The client sends it with the request.
	Token proto.Version `json:"token,omitempty"`
	// Expect is the version that a CAS requires.
	Expect proto.Version `json:"expect,omitempty"`
	// Turn names one use of a lease. All operations of a client from Take to Free have the same Turn.
	Turn string `json:"turn,omitempty"`
	// Lease is the fencing token of the lease. Zero means that it is not known.
	Lease proto.Version `json:"lease,omitempty"`

	// Value is the text in the record that the operation wrote or read. Value is empty for other operations.
	Value string `json:"value,omitempty"`
	// Ends is true for a write that removes the content, such as the deletion of a document. Reads then return a version
	// without content. The key can be written again later. After a Delete, the key cannot be written again.
	Ends bool `json:"ends,omitempty"`
	// Element is what a write adds to the set in the record.
	Element string `json:"element,omitempty"`
	// Delta is what a write adds to the counter in the record.
	Delta int64 `json:"delta,omitempty"`

	// Version is the version of the record that the operation wrote or read. After a conflict, it is the version in the
	// answer. A read or a write with outcome OK must have a version.
	Version proto.Version `json:"version,omitempty"`
	Outcome Outcome       `json:"outcome"`
	// Unconfirmed are the nodes that may not know of a delete yet. The answer to the delete lists them.
	Unconfirmed []string `json:"unconfirmed,omitempty"`
	// Note is for the person who reads the history. It may be the text of an error.
	Note string `json:"note,omitempty"`
}

// writes reports whether the operation writes content.
func (o Operation) writes() bool { return o.Kind == Create || o.Kind == Write || o.Kind == CAS }

// reads reports whether the answer has the content of the record.
func (o Operation) reads() bool { return o.Kind == Read || o.Kind == Take }

// acknowledged reports whether the client knows that the operation was done.
func (o Operation) acknowledged() bool { return o.Outcome == OK }

// possible reports whether the operation may have been done.
func (o Operation) possible() bool { return o.Outcome == OK || o.Outcome == Unknown }

// before reports whether the operation was answered before the other one started.
func (o Operation) before(other Operation) bool { return o.answered() && o.End < other.Start }

// answered reports whether the outcome is known.
func (o Operation) answered() bool { return o.Outcome != Unknown && o.End > 0 }

// String returns the operation on one line.
func (o Operation) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "#%d %s at %s: %s %s", o.ID, o.Client, o.Node, o.Kind, o.Key)
	for _, part := range []struct {
		name  string
		value string
	}{
		{"level", o.Level}, {"token", text(o.Token)}, {"expect", text(o.Expect)}, {"value", o.Value},
		{"element", o.Element}, {"turn", o.Turn}, {"lease", text(o.Lease)}, {"unconfirmed", strings.Join(o.Unconfirmed, ",")},
	} {
		if part.value != "" {
			fmt.Fprintf(&b, " %s=%s", part.name, part.value)
		}
	}
	if o.Ends {
		b.WriteString(" ends it")
	}
	if o.Delta != 0 {
		fmt.Fprintf(&b, " delta=%+d", o.Delta)
	}
	fmt.Fprintf(&b, " -> %s", o.Outcome)
	if o.Version != 0 {
		fmt.Fprintf(&b, " version=%s", o.Version)
	}
	if o.Note != "" {
		fmt.Fprintf(&b, " (%s)", o.Note)
	}
	end := "never"
	if o.End > 0 {
		end = o.End.String()
	}
	fmt.Fprintf(&b, " [%s to %s]", o.Start, end)
	return b.String()
}

func text(v proto.Version) string {
	if v == 0 {
		return ""
	}
	return v.String()
}
