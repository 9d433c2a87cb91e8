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
	Write  Kind = "write" // unconditional
	CAS    Kind = "cas"   // a write conditional on Operation.Expect, or a save under a lease
	Delete Kind = "delete"
	Take   Kind = "take" // acquire the lease and read the record
	Free   Kind = "free" // release the lease, which may already be lost
)

// Read consistency levels, as in the HTTP API.
const (
	Local   = "local"
	Session = "session"
	Latest  = "latest"
)

// Outcome is an operation's result as observed by the client.
type Outcome string

// The outcomes of operations.
const (
	// OK means that the operation took effect. Deleting a deleted record is also OK.
	OK Outcome = "ok"
	// Absent means that there is no record. Nothing was written.
	Absent Outcome = "absent"
	// Conflict means that the version did not match. Nothing was written.
	Conflict Outcome = "conflict"
	// Failed means that the operation definitely did not take effect. The response says nothing about the record.
	Failed Outcome = "failed"
	// Unknown means that the operation is indeterminate: it may have taken effect, or may still do so.
	Unknown Outcome = "unknown"
)

// Operation is a client request and its response. A zero version means none.
type Operation struct {
	// ID numbers the operations in invocation order.
	ID int `json:"id"`
	// Client names the client. Each client has at most one request in flight.
	Client string `json:"client"`
	// Node is the node that received the request.
	Node string `json:"node"`
	// Key identifies the record.
	Key  string `json:"key"`
	Kind Kind   `json:"kind"`
	// Level is the consistency level of a read.
	Level string `json:"level,omitempty"`

	// Start and End are the invocation and response times, relative to the recorder's start. They are unique within a
	// history. End is zero if there was no response.
	Start time.Duration `json:"start"`
	End   time.Duration `json:"end,omitempty"`

	// Token is the last version that the client had seen, sent with the request.
	Token proto.Version `json:"token,omitempty"`
	// Expect is the version that a CAS requires.
	Expect proto.Version `json:"expect,omitempty"`
	// Turn identifies one tenure of a lease, and is shared by the client's operations from Take to Free.
	Turn string `json:"turn,omitempty"`
	// Lease is the lease's fencing token, or zero if unknown.
	Lease proto.Version `json:"lease,omitempty"`

	// Value is the text written or read, if any.
	Value string `json:"value,omitempty"`
	// Ends marks a write that removes the content, such as deleting a document. Reads then return a version without
	// content. Unlike after a Delete, the key can be written again.
	Ends bool `json:"ends,omitempty"`
	// Element is added to the record's set by a write.
	Element string `json:"element,omitempty"`
	// Delta is added to the record's counter by a write.
	Delta int64 `json:"delta,omitempty"`

	// Version is the version written or read, or the one reported with a conflict. It is required for a successful read
	// or write.
	Version proto.Version `json:"version,omitempty"`
	Outcome Outcome       `json:"outcome"`
	// Unconfirmed lists the nodes that did not acknowledge a delete, as reported in its response.
	Unconfirmed []string `json:"unconfirmed,omitempty"`
	// Note is free text for human readers, such as an error message.
	Note string `json:"note,omitempty"`
}

// writes reports whether the operation writes content.
func (o Operation) writes() bool { return o.Kind == Create || o.Kind == Write || o.Kind == CAS }

// reads reports whether the response includes the record's content.
func (o Operation) reads() bool { return o.Kind == Read || o.Kind == Take }

// acknowledged reports whether the operation is known to have taken effect.
func (o Operation) acknowledged() bool { return o.Outcome == OK }

// possible reports whether the operation may have taken effect.
func (o Operation) possible() bool { return o.Outcome == OK || o.Outcome == Unknown }

// before reports whether o completed before other was invoked.
func (o Operation) before(other Operation) bool { return o.completed() && o.End < other.Start }

// completed reports whether the outcome is known.
func (o Operation) completed() bool { return o.Outcome != Unknown && o.End > 0 }

// String returns the operation on one line.
func (o Operation) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "#%d %s at %s: %s %s", o.ID, o.Client, o.Node, o.Kind, o.Key)
	for _, part := range []struct {
		name  string
		value string
	}{
		{"level", o.Level}, {"token", text(o.Token)}, {"expect", text(o.Expect)}, {"value", o.Value},
		{"element", o.Element}, {"turn", o.Turn}, {"lease", text(o.Lease)},
		{"unconfirmed", strings.Join(o.Unconfirmed, ",")},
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
