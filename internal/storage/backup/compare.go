package backup

import (
	"context"
	"errors"
	"hash/maphash"
	"time"

	"klatch/proto"
	"klatch/store"
)

// sameDeadline is the tolerance for comparing expiry times. Stores may round a TTL up to whole seconds, and each uses
// its own clock.
const sameDeadline = 5 * time.Second

// Difference is a record that differs between two stores.
type Difference struct {
	Key  proto.Key
	Kind DifferenceKind
	// Expiring is set if the record expires so soon that clock skew may explain the difference.
	Expiring bool

	from record // the first store's record; unset for Extra
}

// DifferenceKind says how a record differs.
type DifferenceKind string

// The kinds of differences.
const (
	Missing DifferenceKind = "missing" // only the first store has the record
	Changed DifferenceKind = "changed" // the values or expiry times differ
	Extra   DifferenceKind = "extra"   // only the second store has the record
)

// Compare calls visit for each record that differs between two stores, and returns the number of records in from. Both
// stores must implement [store.Snapshotter]. read is called once per record read. Compare uses about 150 bytes of
// memory per record in to. If either store has corrupt records, it compares the rest and then returns store.ErrCorrupt.
func Compare(
	ctx context.Context, from, to store.Store, read func(), visit func(Difference) error,
) (records int, err error) {
	seed := maphash.MakeSeed()
	known := map[string]digest{}
	skippedTo, err := scan(ctx, to, func(one record) error {
		read()
		known[one.key.Wire()] = digest{maphash.Bytes(seed, one.value), one.expires}
		return nil
	})
	if err != nil {
		return 0, err
	}
	skippedFrom, err := scan(ctx, from, func(one record) error {
		read()
		records++
		wire := one.key.Wire()
		other, found := known[wire]
		delete(known, wire)
		d := Difference{Key: one.key, Kind: Changed, Expiring: expiring(one.expires), from: one}
		switch {
		case !found:
			d.Kind = Missing
		case other.sum == maphash.Bytes(seed, one.value) && near(other.expires, one.expires):
			return nil
		}
		return visit(d)
	})
	if err != nil {
		return records, err
	}
	for wire, other := range known {
		key, err := proto.ParseKey(wire)
		if err != nil {
			return records, err
		}
		if err := visit(Difference{Key: key, Kind: Extra, Expiring: expiring(other.expires)}); err != nil {
			return records, err
		}
	}
	return records, errors.Join(skippedTo, skippedFrom)
}

// scan visits a snapshot of the records in s, except those for node bookkeeping. Its results are those of split.
func scan(ctx context.Context, s store.Store, visit func(record) error) (skipped, err error) {
	return split(store.Snapshot(ctx, s, func(key proto.Key, value []byte, expires time.Time) error {
		if key.Kind == proto.KindNode {
			return nil
		}
		return visit(record{key, value, expires})
	}))
}

// split classifies failure as corruption or a fatal error. Corruption is not fatal, because the snapshot skips only the
// corrupt records.
func split(failure error) (skipped, err error) {
	if errors.Is(failure, store.ErrCorrupt) && !errors.Is(failure, store.ErrUnavailable) {
		return failure, nil
	}
	return nil, failure
}

// digest is the summary of a record that Compare keeps in memory.
type digest struct {
	sum     uint64
	expires time.Time
}

func expiring(at time.Time) bool { return !at.IsZero() && time.Until(at) < sameDeadline }

func near(a, b time.Time) bool {
	if a.IsZero() || b.IsZero() {
		return a.Equal(b)
	}
	return a.Sub(b).Abs() <= sameDeadline
}
