package archive

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"klatch/internal/cli/bulk"
	"klatch/internal/membership/identity"
	"klatch/internal/record"
	"klatch/proto"
	"klatch/store"
)

const (
	// maxHistory limits the length of a history.
	maxHistory = 1000
	// noteTimeout bounds the write with which a backup begins.
	noteTimeout = 5 * time.Second
)

// historyKey is the record that holds a store's history.
var historyKey = proto.NodeKey(idKey.Tenant, "#backups")

// history lists the backups whose records a store has had, oldest first. Each is named by the time at which it was
// taken, in Unix nanoseconds.
//
// A backup adds itself to its store's history, and a restore gives the store the history of its backup. The store's ID
// would not do: a database that is reset to last week keeps its ID, but has never had the sessions of yesterday's
// backup.
type history []int64

// with returns the history with one more backup.
func (h history) with(taken time.Time) history {
	if h.has(taken) {
		return h
	}
	next := append(slices.Clone(h), taken.UnixNano())
	slices.Sort(next)
	if len(next) > maxHistory {
		return slices.Delete(next, 1, 2) // the origin stays
	}
	return next
}

// origin returns the first backup, which tells one cluster's data from another's, or zero.
func (h history) origin() int64 {
	if len(h) == 0 {
		return 0
	}
	return h[0]
}

func (h history) has(taken time.Time) bool { return slices.Contains(h, taken.UnixNano()) }

// shared returns the backups that are in both histories.
func (h history) shared(other history) history {
	return slices.DeleteFunc(slices.Clone(h), func(taken int64) bool { return !slices.Contains(other, taken) })
}

// last returns the time of the latest backup, or zero if there is none.
func (h history) last() time.Time {
	if len(h) == 0 {
		return time.Time{}
	}
	return time.Unix(0, h[len(h)-1])
}

// noteBackup adds a backup to the history of s, and returns that history. A store that is full or read-only must still
// be backed up, so the result lacks the backup if the write fails.
func noteBackup(ctx context.Context, s store.Store, taken time.Time) (known history) {
	ctx, cancel := context.WithTimeout(ctx, noteTimeout)
	defer cancel()
	histories := record.Uncached[history]{
		Store: s, Decode: decodeNote[history], Corrupt: func() history { return nil },
	}
	saved, err := record.Update(ctx, histories, historyKey, func(old history) (*record.Write[history], error) {
		known = old
		next := old.with(taken)
		encoded, err := json.Marshal(next)
		return &record.Write[history]{Value: next, Encoded: encoded, TTL: store.Forever}, err
	})
	if err != nil {
		return known
	}
	return saved
}

func decodeNote[T any](value []byte) (note T, err error) {
	if json.Unmarshal(value, &note) != nil {
		var zero T
		return zero, proto.ErrCorrupt
	}
	return note, nil
}

// readNote reads one of the internal records of this package. It returns zero for one that is missing or corrupt.
func readNote[T any](ctx context.Context, s store.Store, key proto.Key) (note T, err error) {
	err = identity.Retry(ctx, func() error {
		stored, err := s.Get(ctx, key)
		note, _ = decodeNote[T](stored.Value)
		return err
	})
	if errors.Is(err, store.ErrNotFound) {
		return note, nil
	}
	_, err = bulk.Split(err)
	return note, err
}

func (t *target) writeNote(ctx context.Context, key proto.Key, note any) error {
	value, err := json.Marshal(note)
	if err != nil {
		return err
	}
	one := bulk.Record{Key: key, Value: value}
	return identity.Retry(ctx, func() error { return bulk.Put(t.pinned(ctx), t, one, store.Any) })
}
