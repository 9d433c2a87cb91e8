package cbnode

import (
	"time"

	"github.com/couchbase/gocbcore/v10/memd"
)

// Request describes a request to a [Hook].
type Request struct {
	// Server is the index of the server that has received the request.
	Server  int
	VBucket int

	Command memd.CmdCode
	// Key is the document key without its collection, or empty if the command has none.
	Key string
	// Collection is the collection ID, or 0 for the default collection.
	Collection uint32
	CAS        uint64
	Value      []byte
	// Durable reports whether the request has a Level.
	Durable bool
	Level   memd.DurabilityLevel
}

// Reads reports whether the command is a read-only document access.
func (r Request) Reads() bool {
	switch r.Command {
	case memd.CmdGet, memd.CmdSubDocMultiLookup:
		return true
	}
	return false
}

// Writes reports whether the command creates, modifies or deletes a document.
func (r Request) Writes() bool {
	switch r.Command {
	case memd.CmdSet, memd.CmdAdd, memd.CmdReplace, memd.CmdDelete:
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
	// Silence stops reading from the connection, and leaves it open.
	Silence
)

// Action specifies what happens to one request. The zero value handles it normally.
type Action struct {
	Fault Fault
	// Status is the status for Refuse. Zero means a temporary failure, which clients retry.
	Status memd.StatusCode

	// Before is the delay before the server applies or rejects the request, and After the delay from then until the
	// response. Delays do not block other requests, even on the same connection. As on a slow server, the request is
	// applied even if the client has disconnected.
	Before, After time.Duration
}

// Hook decides what happens to a request. It is called concurrently, with no lock held, for every request, including
// connection setup. It may call any method that does not stop a server. It must not retain or modify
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
