// Package replay keeps logouts final if the store goes back in time.
//
// Every logout goes into the journals of all nodes, against which package table checks what it reads. Once a node knows
// of a rollback, it reads all records that its journal names. That ends the sessions for good, and for the nodes that
// lack the logout.
package replay

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"golang.org/x/sync/errgroup"

	"klatch/internal/record"
	"klatch/internal/sessiondb/journal"
	"klatch/internal/sessiondb/logoutall"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/sessiondb/table"
	"klatch/internal/storage/monitor"
	"klatch/proto"
	"klatch/store"
)

// batchSize is the number of records that a replay reads at once.
const batchSize = 64

// Replayer keeps the logouts of all tenants final. It is passed by value, and is safe for concurrent use.
type Replayer struct{ table.Scope }

// Of returns the Replayer of a scope's node.
func Of(scope table.Scope) Replayer { return Replayer{scope} }

// Receive adds a peer's logout to the journal, and does not block. Gossip alone must not end a session. The
// logout of one session proves itself, because gossip does not show its nonce. Any other counts once the store has it.
func (r Replayer) Receive(logout proto.Logout) {
	t := r.Sessions
	if logout.Key.Kind == proto.KindSession {
		t.Logouts.Add(logout)
		return
	}
	logout.At = min(logout.At, proto.VersionAt(t.Rules().Now))
	t.Cleanups.Try(table.CleanupTimeout, func(ctx context.Context) { // on failure, the peer still has the logout
		ctx = monitor.ForLogout(ctx)
		switch logout.Key.Kind {
		case proto.KindEpoch:
			_, _ = t.Epochs.Read(ctx, logout.Key.Tenant, record.Latest) // see table.Epochs.decodeChecked
		case proto.KindUser:
			user, err := t.Users.Get(ctx, logout.Key, t.Want(record.Latest))
			if err == nil && user.Value.Shows(logout) {
				t.Logouts.Add(logout)
			}
		}
	})
}

// Run repeats the logouts in the journal that the store has lost, for all tenants. It is idempotent, and any
// number of nodes may run it at once. After an error, some logouts may remain to be repeated.
func (r Replayer) Run(ctx context.Context) (err error) {
	ctx = store.WithoutSnapshot(monitor.ForLogout(ctx))
	for batch := range slices.Chunk(r.Sessions.Logouts.All(), batchSize) {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		err = cmp.Or(err, r.replay(ctx, batch)) // the other batches may be on shards that work
	}
	return err
}

func (r Replayer) replay(ctx context.Context, batch []proto.Logout) error {
	ctx, cancel := context.WithTimeout(ctx, table.BulkTimeout)
	defer cancel()
	var keys []proto.Key
	for _, logout := range batch {
		if !slices.Contains(keys, logout.Key) {
			keys = append(keys, logout.Key)
		}
	}
	records, err := r.Records.Store.GetMany(ctx, keys)
	if err != nil {
		return err
	}
	var writes errgroup.Group
	writes.SetLimit(table.BulkWorkers)
	for _, logout := range batch {
		if logout.Key.Kind == proto.KindEpoch {
			writes.Go(func() error { return logoutall.Of(r.Sessions.Scope(logout.Key.Tenant)).Repeat(ctx, logout.At) })
			continue
		}
		for _, key := range r.revived(logout, records[slices.Index(keys, logout.Key)].Value) {
			writes.Go(func() error {
				_, err := r.Sessions.Fetch(ctx, key, r.Sessions.Want(record.Latest)) // which ends the session
				if errors.Is(err, rules.ErrNotFound) || errors.Is(err, rules.ErrCorrupt) {
					return nil
				}
				return err
			})
		}
	}
	return writes.Wait()
}

// revived returns the sessions that a logout may have to end again. stored is the record that the logout names.
func (r Replayer) revived(logout proto.Logout, stored []byte) (keys []proto.Key) {
	if logout.Key.Kind == proto.KindSession {
		if session, err := r.Sessions.DecodeChecked(logout.Key, stored); err == nil && session.LoggedOut {
			keys = append(keys, logout.Key)
		}
		return keys
	}
	user, err := proto.DecodeUser(stored)
	if err != nil { // a record that is missing or corrupt revokes all sessions
		return nil
	}
	// Another revocation would also end the sessions that have logged in since.
	for _, listed := range user.Sessions {
		if journal.Reaches(logout, listed.Application, listed.Bound) {
			keys = append(keys, rules.SessionKey(logout.Key.Tenant, listed.ID))
		}
	}
	return keys
}
