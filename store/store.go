// Package store defines the key/value store that all nodes share. The store always has the current version of a record. The
// copies in the memory of nodes may be older.
//
// A store has five operations: Get, GetMany, Put, Delete and Transact. Writes use compare-and-swap, so a driver can use any database that
// supports this. If the database cannot change several records in one step, the package intent does it. A program gets a driver by importing its package. A URL selects the store:
//
//	import _ "klatch/store/couchbase" // for couchbase://HOST/BUCKET
//
// Every klatch node has the drivers for sqlite:PATH and memory:. To write a driver, implement [Store] and [Connector], call
// [Register] in an init function, and test the driver with the package storetest.
package store

import (
	"context"
	"time"

	"klatch/proto"
)

// CAS identifies one revision of a record. The store never uses the same CAS twice for a key. Only compare it for equality.
type CAS uint64

// These values of CAS are conditions of a write. They never identify a revision.
const (
	// Any means that the write has no condition.
	Any CAS = 0
	// Absent means that the key must have no record. An expired record counts as none.
	Absent CAS = 1<<64 - 1
)

// Forever is the TTL of a record that the store must keep until it is deleted.
const Forever time.Duration = -1

// MaxValueBytes is the maximum size of a value, for every driver. Couchbase allows 20 MiB. The limit is 32 KiB lower, because a
// driver may add bytes of its own.
const MaxValueBytes = 20<<20 - 32<<10

// Record is a stored value with the CAS of its revision.
type Record struct {
	Value []byte
	CAS   CAS
}

// PutOptions say how a record is written.
type PutOptions struct {
	// CAS is Any, Absent, or the exact CAS that the record must have.
	CAS CAS

	// TTL is the time from the write until the store may delete the record. It is required, so that no record stays for ever by
	// mistake. To keep a record for ever, use Forever. Drivers may round the TTL up to whole seconds. If a deadline must be
	// exact, store it in the value.
	TTL time.Duration

	// Durable makes the write survive a fail-over of a replicated store. Stores without replicas ignore it.
	Durable bool

	// Volatile allows the store to lose the write if its machine loses power, to save the wait for the disk. Processes that crash lose
	// nothing. A later write that is not Volatile makes this one safe too.
	Volatile bool
}

// Store is an open store. Its methods are safe for concurrent use. After a call has returned, the caller may change the value
// that it has passed in or received. This does not change the record.
type Store interface {
	// Get returns the record of key, or ErrNotFound.
	Get(ctx context.Context, key proto.Key) (Record, error)

	// GetMany reads a snapshot of the records of keys, which must be distinct: it sees all changes of a transaction or
	// none. Each record is at the index of its key. A missing record has the CAS Absent. A corrupt record has its CAS
	// and a nil Value; Get returns the details.
	//
	// On a database without multi-record reads, GetMany may miss a record that is created and deleted again during
	// the call.
	GetMany(ctx context.Context, keys []proto.Key) ([]Record, error)

	// Put writes value if the record meets the condition opts.CAS, and returns the new CAS. With Absent, it returns ErrConflict
	// if a record exists. With an exact CAS, it returns ErrConflict if the record has another CAS, and ErrNotFound if there is no
	// record.
	Put(ctx context.Context, key proto.Key, value []byte, opts PutOptions) (CAS, error)

	// Delete deletes the record if its CAS is equal to cas, or if cas is Any. It returns ErrConflict if the record has another
	// CAS, and ErrNotFound if there is no record.
	Delete(ctx context.Context, key proto.Key, cas CAS) error

	// Transact applies all changes, or none of them if a condition is not met. It then returns ErrConflict, also for a record that
	// does not exist. On success it returns the new CAS of each Put, at the index of its change; the others are zero. No reader sees
	// a part of the changes, unless it reads the records one after the other. After ErrAmbiguous, the changes were applied together,
	// or not at all, or they will still be applied.
	Transact(ctx context.Context, changes []Change) ([]CAS, error)
}
