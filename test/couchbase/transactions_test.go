package couchbase

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"klatch/internal/testkit"
	"klatch/store"
	"klatch/store/couchbase"
	"klatch/test/couchbase/cbnode"
)

// TestEachTransferHappensOnce moves amounts between two accounts under fault injection. Each transfer commits an
// idempotency record atomically, so a client can retry after an ambiguous outcome without transferring twice.
func TestEachTransferHappensOnce(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	const clients, each, opening = 3, 20, 1000
	for name, fault := range map[string]cbnode.Action{
		"NoFault":                 {},
		"ResponseDropped":         {Fault: cbnode.DropResponse},
		"RequestDropped":          {Fault: cbnode.DropRequest},
		"AppliedAfterTheDeadline": {Before: late},
		"ClosedAfterApplying":     {Fault: cbnode.CloseAfter},
		"TemporaryFailure":        {Fault: cbnode.Refuse},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			node := startNode(t, cbnode.Options{})
			ctx, cancel := context.WithTimeout(t.Context(), 2*maxWait)
			defer cancel()
			first := open(t, options(t, node, slowMachine)) // sets up and verifies, while no fault is injected
			for _, id := range []string{"from", "to"} {
				if _, err := first.Put(ctx, key(id), []byte(strconv.Itoa(opening)), hourly(store.Absent)); err != nil {
					t.Fatal(err)
				}
			}
			var writes atomic.Uint64
			node.SetHook(cbnode.OnWrites(func(cbnode.Request) cbnode.Action {
				if writes.Add(1)%20 == 0 {
					return fault
				}
				return cbnode.Action{}
			}))
			var running sync.WaitGroup
			for client := range clients {
				s := open(t, options(t, node, faultURL))
				running.Go(func() {
					for i := range each {
						done := fmt.Sprintf("transfer %d %d", client, i)
						for !transfer(ctx, s, done) {
							if ctx.Err() != nil {
								t.Errorf("client %d gave up at its transfer %d", client, i)
								return
							}
						}
					}
				})
			}
			running.Wait()
			node.SetHook(nil)
			settle := time.NewTimer(2 * late)
			<-settle.C
			for id, want := range map[string]int{"from": opening - clients*each, "to": opening + clients*each} {
				if record, err := first.Get(ctx, key(id)); err != nil || string(record.Value) != strconv.Itoa(want) {
					t.Errorf("Get(%s) = %s, %v, want %d", id, record.Value, err, want)
				}
			}
		})
	}
}

// transfer moves 1 from one account to the other, unless the idempotency record done exists. It reports whether the
// transfer is known to have been applied.
func transfer(ctx context.Context, s *couchbase.Store, done string) bool {
	if _, err := s.Get(ctx, key(done)); !errors.Is(err, store.ErrNotFound) {
		return err == nil
	}
	changes := []store.Change{{Verb: store.Put, Key: key(done), PutOptions: hourly(store.Absent)}}
	for id, by := range map[string]int{"from": -1, "to": 1} {
		record, err := s.Get(ctx, key(id))
		if err != nil {
			return false
		}
		n, err := strconv.Atoi(string(record.Value))
		if err != nil {
			return false
		}
		changes = append(changes, store.Change{
			Verb: store.Put, Key: key(id), Value: []byte(strconv.Itoa(n + by)), PutOptions: hourly(record.CAS),
		})
	}
	_, err := s.Transact(ctx, changes)
	return err == nil
}
