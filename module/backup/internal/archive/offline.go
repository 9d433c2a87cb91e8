package archive

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"klatch/internal/cli/bulk"
	"klatch/proto"
	"klatch/store"
)

// ErrNodesRunning is returned for a store without snapshots while a node uses it.
var ErrNodesRunning = errors.New("this store has no snapshots, so all nodes must be stopped")

// snapshot is like [store.Snapshot], but also accepts a [store.Scanner] if no node runs at any time during the scan.
func snapshot(ctx context.Context, s store.Store, visit func(proto.Key, []byte, time.Time) error) error {
	if !store.Scans(s) {
		return store.Snapshot(ctx, s, visit)
	}
	before, err := checkStopped(ctx, s)
	if err != nil {
		return err
	}
	skipped, err := bulk.Split(store.Scan(ctx, s, visit))
	if err != nil {
		return err
	}
	after, err := checkStopped(ctx, s)
	if err != nil {
		return err
	}
	if after != before {
		return fmt.Errorf("%w: a node or a restore has run in the meantime", ErrNodesRunning)
	}
	return skipped
}

// activity changes whenever a node or a restore starts: it holds the revisions of the node index and the store ID.
type activity struct{ index, id store.CAS }

// checkStopped returns [ErrNodesRunning] if a node uses s.
func checkStopped(ctx context.Context, s store.Store) (activity, error) {
	records, err := s.GetMany(ctx, []proto.Key{proto.NodeIndexKey(idKey.Tenant), idKey})
	if err != nil {
		return activity{}, err
	}
	nodes, err := liveNodes(ctx, s)
	if len(nodes) > 0 {
		err = fmt.Errorf("%w: stop %s, or wait 15 s if they have crashed", ErrNodesRunning, strings.Join(nodes, ", "))
	}
	return activity{records[0].CAS, records[1].CAS}, err
}
