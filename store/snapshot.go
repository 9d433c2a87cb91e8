package store

import (
	"context"
	"errors"
	"fmt"
	"time"

	"klatch/proto"
)

// Snapshotter is implemented by stores that can show all records as they are at one moment. Call it through [Snapshot].
// Such a store must also enforce the [Pin] of a write.
type Snapshotter interface {
	// Snapshot calls visit for every live record of all tenants. Writes that happen during the call do not show. A zero time means
	// that the record never expires. visit may keep the value. If visit returns an error, Snapshot stops and returns this error. If
	// records are damaged, Snapshot visits all others, and then returns ErrCorrupt.
	Snapshot(ctx context.Context, visit func(key proto.Key, value []byte, expires time.Time) error) error
}

// Snapshot visits the records of a store that is a [Snapshotter]. For any other store it returns errors.ErrUnsupported.
func Snapshot(ctx context.Context, s Store, visit func(key proto.Key, value []byte, expires time.Time) error) error {
	snapshotter, ok := s.(Snapshotter)
	if !ok {
		return fmt.Errorf("%w: klatch cannot list the records of this store, so it can neither copy nor measure it: use the tools of its database", errors.ErrUnsupported)
	}
	return snapshotter.Snapshot(ctx, visit)
}

// Bounded is implemented by stores that know how much they can hold.
type Bounded interface {
	// Capacity returns about how many bytes of keys and values the store can hold in place of its present records.
	Capacity(ctx context.Context) (int64, error)
}
