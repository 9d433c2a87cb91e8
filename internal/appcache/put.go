package appcache

import (
	"cmp"
	"fmt"
	"slices"
)

// This file has a put as its client sees it. writes.go runs it at the leader.

const maxIDBytes = 64

// Op is the kind of a write.
type Op string

// The writes. docs/contributing/cache-protocol.md#writes says which client call becomes which.
const (
	Set Op = "set"
	// Put is a set that leaves the key empty if somebody has changed it after Header.Since. With
	// [PutRequest.AfterMiss], only deletes and invalidations count.
	Put  Op = "put"
	Add  Op = "add"
	Incr Op = "incr"
	// Touch and Delete have no effect if their item has an integer, and the key has another value. That spares a lock
	// that has got another holder.
	Touch  Op = "touch"
	Delete Op = "delete"
	// DeleteLoaded spares a value of Set or Add. A transaction repeats its delete with it, and must not release a lock
	// that somebody else has taken meanwhile.
	DeleteLoaded Op = "deleteLoaded"
)

func (op Op) isDelete() bool { return op == Delete || op == DeleteLoaded }

// WriteStatus is the outcome of a write for one key.
type WriteStatus string

// The outcomes.
const (
	Stored     WriteStatus = "stored"
	Dropped    WriteStatus = "dropped" // the key is empty
	Deleted    WriteStatus = "deleted"
	Exists     WriteStatus = "exists"
	Missing    WriteStatus = "missing"
	NotInteger WriteStatus = "notInteger"
	Overflow   WriteStatus = "overflow"
	Stale      WriteStatus = "stale" // not applied; the client must check, and send the write again
)

// PutRequest runs one kind of write on several keys.
type PutRequest struct {
	FillRequest
	Op Op `json:"op"` // default Put
	// ID is random, and the same in all attempts of a write.
	ID string `json:"id"`
	// AfterMiss means that the same web request has missed the keys, so that the values may be the results of loads.
	AfterMiss bool `json:"afterMiss"`
	// Read has the scopes of the values that the request has read, from which it may have built its own. Unless one of
	// them has been purged after Since, [Fill.Missed] takes the place of that epoch.
	Read []string `json:"read"`
}

func (r PutRequest) validate() error {
	keys := r.keys()
	switch {
	case !slices.Contains([]Op{Set, Put, Add, Incr, Touch, Delete, DeleteLoaded}, r.Op):
		return fmt.Errorf("%w: op must be set, put, add, incr, touch, delete or deleteLoaded", ErrInvalid)
	case len(r.ID) > maxIDBytes || r.ID == "":
		return fmt.Errorf("%w: %s needs an id of 1 to %d bytes", ErrInvalid, r.Op, maxIDBytes)
	case r.AfterMiss && r.Op != Put:
		return fmt.Errorf("%w: afterMiss is only for the op put", ErrInvalid)
	case len(slices.Compact(slices.Sorted(slices.Values(keys)))) < len(keys):
		return fmt.Errorf("%w: items has a key twice", ErrInvalid)
	}
	for _, item := range r.Items {
		if lack := r.Op.lack(item); lack != "" {
			return fmt.Errorf("%w: each item of %s needs %s", ErrInvalid, r.Op, lack)
		}
	}
	return cmp.Or(validateScopes("read", r.Read, 0, maxRead), r.validateItems())
}

// lack returns what an item of op is missing, or "".
func (op Op) lack(item Fill) string {
	switch {
	case (op == Set || op == Add) && !item.isShared():
		return "a value or an integer"
	case (op == Set || op == Put) && item.hasResult() && item.TTL == 0:
		return "a positive ttlMs"
	case op == Incr && item.Integer == nil:
		return "an integer"
	}
	return ""
}

// PutReply is the outcome of a put.
type PutReply struct {
	// Epoch is the leader's. A client that is behind it must check before its next read.
	Epoch uint64      `json:"epoch"`
	Items []PutResult `json:"items"`
}

// PutResult is the outcome of a put for one key.
type PutResult struct {
	Status  WriteStatus `json:"status"`
	Integer *int64      `json:"integer,omitempty"` // the sum, after Incr
}
