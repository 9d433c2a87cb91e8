package archive

import (
	"cmp"
	"context"
	"errors"
	"strings"

	"klatch/internal/cli/bulk"
	"klatch/internal/membership/identity"
	"klatch/proto"
	"klatch/store"
)

// ErrInUse is returned for a target that is not empty.
var ErrInUse = errors.New("the store is not empty")

var idKey = identity.Key()

// target is a store together with the ID that this command last read or set. All writes are pinned to that ID, so if
// two commands race on one store, only the later one succeeds.
type target struct {
	store.Store
	id identity.ID
}

// newTarget reads the ID of s, which is "" if no node has used the store yet.
func newTarget(ctx context.Context, s store.Store) (*target, error) {
	id, err := identity.Read(ctx, s)
	if err != nil {
		return nil, err
	}
	return &target{s, id}, nil
}

func (t *target) pinned(ctx context.Context) context.Context { return t.id.Pinned(ctx) }

// mark assigns a random store ID with the given mark.
func (t *target) mark(ctx context.Context, mark identity.Mark) error {
	return t.setID(ctx, identity.NewID(mark))
}

func (t *target) setID(ctx context.Context, id identity.ID) error {
	err := identity.Replace(ctx, t.Store, t.id, id)
	if err == nil {
		t.id = id
	}
	return err
}

// claim marks the store as incomplete, so that its records may be replaced. First it stops all writes of nodes, and
// calls compare and release, which see the final records. If one fails, nodes use the store again. After an interrupted
// command, claim calls only compare.
func (t *target) claim(ctx context.Context, release, compare func() error) error {
	if t.id.Mark() == identity.Partial {
		if err := t.mark(ctx, identity.Partial); err != nil {
			return err
		}
		return compare()
	}
	before := t.id
	if err := t.mark(ctx, identity.Frozen); err != nil {
		return err
	}
	err := compare()
	if err == nil {
		err = release()
	}
	if err == nil {
		return t.mark(ctx, identity.Partial)
	}
	if before == "" { // with an ID, nodes that have lost their store would adopt this empty one
		failed := t.Delete(t.pinned(ctx), idKey, store.Any)
		if failed == nil {
			t.id = ""
		}
		return errors.Join(err, failed)
	}
	if before.Restoring() {
		before = identity.NewID(identity.Restored) // the original ID is unknown
	}
	return errors.Join(err, t.setID(ctx, before))
}

// claimEmpty is like claim, and returns ErrInUse for a store with records. A store that cannot fence the writes of
// nodes counts as empty only if no node has used it yet.
func (t *target) claimEmpty(ctx context.Context, compare func() error) error {
	if _, fences := t.Store.(store.Snapshotter); !fences && t.id != "" && !t.id.Restoring() {
		return ErrInUse
	}
	check := func() error {
		skipped, err := scan(ctx, t.Store, func(bulk.Record) error { return ErrInUse })
		if errors.Is(err, errors.ErrUnsupported) {
			return nil
		}
		return cmp.Or(err, skipped)
	}
	if t.id.Mark() != identity.Partial {
		if err := check(); err != nil { // check first, to avoid disrupting a live store's nodes
			return err
		}
	}
	return t.claim(ctx, check, compare)
}

// liveNodes returns the names of the nodes that have a liveness record in a store.
func liveNodes(ctx context.Context, s store.Store) (names []string, err error) {
	err = store.List(ctx, s, proto.NodeKey(idKey.Tenant, ""), func(key proto.Key, _ store.Record) error {
		if !strings.HasPrefix(key.ID, "#") {
			names = append(names, key.ID)
		}
		return nil
	})
	return names, err
}
