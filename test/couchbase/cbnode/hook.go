package cbnode

import (
	"time"

	"github.com/couchbase/gocbcore/v10/memd"
)

// Request describes a request to a [Hook].
type Request struct {
	// Number is the request's sequence number, counted from 1 across all connections and restarts.
	Number uint64
	// Connection uniquely identifies the connection.
	Connection uint64

	Command memd.CmdCode
	// Key is the document key without its collection, or empty if the command has none.
	Key string
	// Collection is the collection ID, or 0 for the default collection.
	Collection uint32
	CAS        uint64
	Value      []byte
	Durable    bool
}

// Reads reports whether the command is a read-only document access.
func (r Request) Reads() bool {
	switch r.Command {
	case memd.CmdGet, memd.CmdGetMeta, memd.CmdSubDocMultiLookup:
		return true
	}
	return false
}

// Writes reports whether the command creates, modifies or deletes a document, including its expiry or lock.
func (r Request) Writes() bool {
	switch r.Command {
	case memd.CmdSet, memd.CmdAdd, memd.CmdReplace, memd.CmdDelete,
		memd.CmdTouch, memd.CmdGAT, memd.CmdGetLocked, memd.CmdUnlockKey:
		return true
	}
	return false
}

// Fault is a failure injected into one request.
type Fault int

const (
	// None applies the request and responds normally.
	None Fault = iota
	// DropResponse applies the request but never responds.
	DropResponse
	// DropRequest ignores the request.
	DropRequest
	// CloseAfter applies the request, then closes the connection without responding.
	CloseAfter
	// CloseBefore closes the connection without applying the request.
	CloseBefore
	// Refuse rejects the request with Action.Status.
	Refuse
)

// faultNames maps console names to faults.
var faultNames = map[string]Fault{
	"none": None, "drop-response": DropResponse, "drop-request": DropRequest,
	"close-after": CloseAfter, "close-before": CloseBefore, "refuse": Refuse,
}

// ParseFault returns the fault with this name: none, drop-response, drop-request, close-after, close-before or refuse.
func ParseFault(name string) (Fault, bool) {
	fault, ok := faultNames[name]
	return fault, ok
}

// Action specifies what happens to one request. The zero value handles it normally.
type Action struct {
	Fault Fault
	// Status is the status for Refuse. Zero means a temporary failure, which clients retry.
	Status memd.StatusCode

	// Before is the delay before the node applies or rejects the request, and After the delay from then until the
	// response. Delays do not block other requests, even on the same connection. As on a slow server, the request is
	// applied even if the client has disconnected.
	Before, After time.Duration
}

// Hook decides what happens to a request. It is called concurrently, with no lock held, for every request, including
// connection setup. It may call any Node method that does not stop the node. It must not retain or modify
// Request.Value.
type Hook func(Request) Action

// OnWrites returns a hook that calls decide for document writes and leaves other requests alone.
func OnWrites(decide Hook) Hook {
	return func(r Request) Action {
		if !r.Writes() {
			return Action{}
		}
		return decide(r)
	}
}

// Always returns a hook that uses the same action for all requests.
func Always(action Action) Hook { return func(Request) Action { return action } }
