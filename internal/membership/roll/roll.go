// Package roll keeps the names of a cluster's servers in the store, so that a failure outlasts the nodes that saw it.
//
// Gossip forgets: if n3 crashes, and n1 and n2 then restart one at a time, neither has ever met n3. So a server signs
// the roll once it has met another server, and strikes its name when it stops gracefully. A name without a member is
// that of a failed node, until the node returns or an operator removes it.
//
// A server that has always been alone does not sign, and neither does the node of a Go application or of klatch run.
// Each may get a new name at each start, as a container does.
package roll

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"

	"klatch/cluster"
	"klatch/internal/membership/liveness"
	"klatch/internal/record"
	"klatch/proto"
	"klatch/store"
)

const (
	// maxAge is how often a node reads the roll while the members stay the same. It finds out that a rollback of the
	// store has changed the roll.
	maxAge = time.Minute
	// maxNames bounds the roll. The oldest names make room, and those of live nodes come back.
	maxNames = 512
	// storeTimeout bounds an update of the roll.
	storeTimeout = 2 * time.Second
)

// key is that of the roll, whose value is the names in the order of signing, separated by spaces.
var key = proto.NodeKey(proto.DefaultTenant, "#roll")

// Cluster is the part of the cluster that a Roll uses.
type Cluster interface {
	Members() []cluster.Member
	SetAbsent([]cluster.Absent)
}

// Options configure a [Roll]. All are required.
type Options struct {
	Name    string // of this node
	Store   store.Store
	Cluster Cluster
	Paused  func() bool // reports whether this node has stopped using the store
	Logger  *zap.Logger
}

// Roll is one node's view of the roll. It is safe for concurrent use.
type Roll struct {
	opts   Options
	wake   chan struct{}
	called chan struct{} // closed after the first attempt to read the roll

	mu          sync.Mutex // guards the fields below
	signed      bool       // the roll may have this node's name
	missing     []string   // the names on the roll that had no live member at the last read
	removed     map[string]bool
	unreachable []liveness.Node
}

// New returns a Roll that does nothing until Run.
func New(opts Options) *Roll {
	return &Roll{opts: opts, wake: make(chan struct{}, 1), called: make(chan struct{}), removed: map[string]bool{}}
}

// Called returns a channel that is closed once the node has tried to read the roll.
func (r *Roll) Called() <-chan struct{} { return r.called }

// Review must follow each check of the nodes' records. It does not block.
func (r *Roll) Review(unreachable []liveness.Node) {
	r.change(func() { r.unreachable = unreachable })
	r.updateSoon()
}

// Remove strikes the name of a failed node, as soon as the store allows. It does not block.
func (r *Roll) Remove(name string) {
	r.change(func() {
		if len(r.removed) < maxNames {
			r.removed[name] = true
		}
	})
	r.updateSoon()
}

func (r *Roll) updateSoon() {
	select {
	case r.wake <- struct{}{}:
	default:
	}
}

// change calls edit under the lock, and then tells the cluster which nodes are absent.
func (r *Roll) change(edit func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	edit()
	r.missing = slices.DeleteFunc(r.missing, func(name string) bool { return r.removed[name] })
	absent := make([]cluster.Absent, len(r.missing))
	for i, name := range r.missing {
		absent[i].Name = name
		if at := slices.IndexFunc(r.unreachable, func(n liveness.Node) bool { return n.Name == name }); at >= 0 {
			absent[i].Registered = true
			absent[i].Address = r.unreachable[at].Address
		}
	}
	r.opts.Cluster.SetAbsent(absent)
}

// Run keeps the roll up to date until ctx is done. It reads the roll when the live members have changed.
func (r *Roll) Run(ctx context.Context) {
	tried := sync.OnceFunc(func() { close(r.called) })
	var known []string // the live members at the last update
	var updated time.Time
	for {
		select {
		case <-r.wake:
		case <-ctx.Done():
			return
		}
		alive, signs := r.survey()
		r.mu.Lock()
		removed := maps.Clone(r.removed)
		r.mu.Unlock()
		due := !slices.Equal(alive, known) || len(removed) > 0 || time.Since(updated) >= maxAge
		if due && !r.opts.Paused() {
			known = alive
			updated = time.Now()
			if err := r.update(ctx, alive, signs, removed); err != nil {
				r.opts.Logger.Debug("cannot update the roll of nodes; retrying", zap.Error(err))
				known = nil
			}
		}
		tried()
	}
}

// survey returns the names of the live members, and whether this node is a server among others.
func (r *Roll) survey() (alive []string, signs bool) {
	var isServer, hasPeer bool
	for _, m := range r.opts.Cluster.Members() {
		if !m.Alive {
			continue
		}
		alive = append(alive, m.Name)
		if m.Self {
			isServer = !m.Meta.Application
		} else if !m.Meta.Application {
			hasPeer = true
		}
	}
	return alive, isServer && hasPeer
}

// update signs the roll, strikes the removed names, and notes which nodes are missing. alive must be older than the
// read: a node that stops strikes its name first, and then leaves.
func (r *Roll) update(ctx context.Context, alive []string, signs bool, removed map[string]bool) error {
	r.change(func() { r.signed = r.signed || signs })
	names, err := r.edit(ctx, func(names []string) []string {
		names = slices.DeleteFunc(names, func(name string) bool { return removed[name] })
		if signs && !slices.Contains(names, r.opts.Name) {
			names = append(names, r.opts.Name)
		}
		return names[max(len(names)-maxNames, 0):]
	})
	r.change(func() {
		if err == nil {
			r.signed = slices.Contains(names, r.opts.Name)
			maps.DeleteFunc(r.removed, func(name string, _ bool) bool { return removed[name] })
		}
		if names != nil { // a store that refuses writes has still told who is missing
			r.missing = slices.DeleteFunc(names, func(name string) bool { return slices.Contains(alive, name) })
		}
	})
	return err
}

// Leave strikes this node's name, and any others that are still to be struck. Call it after Run has returned, and
// before the node leaves the cluster.
func (r *Roll) Leave(ctx context.Context) error {
	r.mu.Lock()
	struck := maps.Clone(r.removed)
	if r.signed {
		struck[r.opts.Name] = true
	}
	r.mu.Unlock()
	if len(struck) == 0 {
		return nil
	}
	_, err := r.edit(ctx, func(names []string) []string {
		return slices.DeleteFunc(names, func(name string) bool { return struck[name] })
	})
	return err
}

// edit applies change to the roll, and writes the result if it differs. names is the result, or nil if no read worked.
func (r *Roll) edit(ctx context.Context, change func(names []string) []string) (names []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	stored := record.Uncached[string]{
		Store: r.opts.Store, Decode: func(value []byte) (string, error) { return string(value), nil },
		Corrupt: func() string { return "" }, // the live nodes sign again
	}
	_, err = record.Update(ctx, stored, key, func(old string) (*record.Write[string], error) {
		names = change(strings.Fields(old))
		text := strings.Join(names, " ")
		if text == old {
			return nil, nil
		}
		return &record.Write[string]{Value: text, Encoded: []byte(text), TTL: store.Forever}, nil
	})
	if err != nil {
		return names, fmt.Errorf("update the roll of nodes: %w", err)
	}
	return names, nil
}
