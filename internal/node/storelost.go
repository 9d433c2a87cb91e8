package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"klatch/cluster"
	"klatch/internal/clock"
	"klatch/internal/shell"
	"klatch/internal/storage/monitor"
	"klatch/internal/telemetry/health"
	"klatch/proto"
	"klatch/store"
	"klatch/store/memory"
	"klatch/store/sqlite"
)

// A store is lost if it has no ID, or if a node unaware of it has initialized an empty store in its place. A node
// learns which store to expect from its own history (see storeexpected.go) and from peers that have lost the store.

const (
	// lostPrefix prefixes the [expectedStore] that a node announces as its store ID while the store is lost.
	lostPrefix = "lost "
	// lostInterval is how often a node looks for a lost store.
	lostInterval = time.Second
	// missInterval is how long a successful read of the store's ID validates not-found results.
	missInterval = 100 * time.Millisecond
)

var errStoreLost = &store.RefusedError{
	Reason: "the store is missing or was replaced by an empty one", Cause: errUnusable,
}

var errUninitialized = &store.RefusedError{Reason: "no node has written to the store yet", Cause: errUnusable}

// lostStore is the state of lost-store detection. It is owned by the watchStore goroutine.
type lostStore struct {
	expected expectedStore // zero if the node has never used a store
	absent   bool          // the store's file did not exist when the node started
	checked  time.Time     // when the store was last found lost; zero if it is not lost
}

// openNodeStore opens the node's store. If a known store's file is missing, it returns an unused placeholder instead of
// creating a new file, so that the node can start, report the problem and wait for the file.
func (n *Node) openNodeStore(ctx context.Context) (store.Conn, error) {
	l := &n.storeWatch.lost
	l.expected = readExpectedStore(n.config)
	opts := store.OpenOptions{
		Now: now, Logger: n.logger, Peering: n.peering(), MustExist: l.expected.id != "" && fileStore(n.config),
	}
	opened, err := openStore(ctx, n.config, opts)
	if opts.MustExist && errors.Is(err, fs.ErrNotExist) {
		l.absent = true
		n.storeWatch.known = storeIdentity{id: lostPrefix + l.expected.String(), url: store.Redact(n.config.Store)}
		return memory.New(memory.Options{Now: now}), nil
	}
	return opened, err
}

// identifyStore returns the identity of the store currently at the configured URL. If the store is lost, it blocks all
// store operations and returns errStoreLost.
func (n *Node) identifyStore(ctx context.Context) (storeIdentity, error) {
	l := &n.storeWatch.lost
	wasLost := !l.checked.IsZero()
	if wasLost && clock.Elapsed(l.checked, now()) < lostInterval {
		return storeIdentity{}, errStoreLost
	}
	found, err := n.findStore(ctx, n.store)
	if l.absent || errors.Is(err, errFileChanged) {
		found, err = n.findInPath(ctx)
	}
	if reason, lost := errors.AsType[lostError](err); lost {
		n.reportLost(reason)
		return storeIdentity{}, errStoreLost
	}
	if err == nil && wasLost {
		l.checked = time.Time{} // checkStore clears the problem once the node can write again
		n.dropCachedRecords()
	}
	return found, err
}

// lostError explains why the store is considered lost.
type lostError string

func (e lostError) Error() string { return string(e) }

// findInPath identifies the file currently at the store's path, as opposed to the one that the node has open.
func (n *Node) findInPath(ctx context.Context) (storeIdentity, error) {
	opened, err := OpenExistingStore(ctx, *n.config, n.logger)
	switch {
	case err == nil:
	case errors.Is(err, fs.ErrNotExist):
		return storeIdentity{}, lostError("its file is missing or empty")
	case ctx.Err() != nil:
		return storeIdentity{}, err
	case errors.Is(err, sqlite.ErrForeignFile):
		return storeIdentity{}, lostError("the file in its place is not a klatch store, and must be moved away first")
	default:
		return storeIdentity{}, lostError(fmt.Sprintf("the file in its place cannot be opened (%v)", err))
	}
	defer opened.Close()
	found, err := n.findStore(ctx, opened)
	found.id += "+" // differs from the open file even if that was overwritten in place
	return found, err
}

// findStore identifies an open store, and returns a lostError if it cannot be the expected one.
func (n *Node) findStore(ctx context.Context, s store.Conn) (storeIdentity, error) {
	ctx, cancel := context.WithTimeout(ctx, identifyTimeout)
	defer cancel()
	l := &n.storeWatch.lost
	found, err := identify(ctx, n.config, s, l.expected.id == "" && n.storeWatch.known.id == "")
	if errors.Is(err, store.ErrNotFound) {
		return found, lostError("it is empty")
	}
	if errors.Is(err, store.ErrMissing) && l.expected.id != "" {
		return found, lostError("its table or database does not exist")
	}
	created, automatic := parseAutomaticID(found.id)
	if err != nil || !automatic {
		return found, err // an operator has put this store in place
	}
	usedByPeer := n.learnFromPeers(found, created)
	switch {
	case l.expected.id == "" || l.expected.id == found.bare():
		return found, nil
	case created.replaces(l.expected, found):
		return found, lostError("a node that did not know it has initialized an empty store in its place")
	case usedByPeer:
		return found, nil
	}
	empty, err := isEmpty(ctx, s)
	if empty {
		err = lostError("another store without sessions is in its place")
	}
	return found, err
}

// learnFromPeers adopts a peer's expected store if found has replaced it. It reports whether a ready peer uses found.
func (n *Node) learnFromPeers(found storeIdentity, created creation) (usedByPeer bool) {
	if n.cluster == nil {
		return false
	}
	peers := slices.DeleteFunc(slices.Clone(n.cluster.Members()), func(m cluster.Member) bool {
		return m.Self || !m.Alive
	})
	usedByPeer = slices.ContainsFunc(peers, func(m cluster.Member) bool {
		return m.Meta.State == proto.Ready && m.Meta.StoreID == found.id
	})
	for _, peer := range peers {
		text, lost := strings.CutPrefix(peer.Meta.StoreID, lostPrefix)
		expected := parseExpectedStore(text)
		// A peer that returns from a long downtime expecting an old store must not halt a healthy cluster.
		credible := int64(peer.Meta.Started) < created.at || !usedByPeer && !closed(n.storeWatch.agreed)
		if own := n.storeWatch.lost.expected; lost && credible && expected.id != "" && expected.id != found.bare() &&
			created.replaces(expected, found) && (own.id == "" || own.id == found.bare()) {
			n.expectStore(expected)
		}
	}
	return usedByPeer
}

// isEmpty reports whether a store has no client records. A store without snapshots is assumed not to be empty.
func isEmpty(ctx context.Context, s store.Store) (bool, error) {
	errFound := errors.New("found")
	err := store.Snapshot(ctx, s, func(key proto.Key, _ []byte, _ time.Time) error {
		if key.Kind.Class() == proto.ClientData {
			return errFound
		}
		return nil
	})
	if errors.Is(err, errFound) || errors.Is(err, errors.ErrUnsupported) || errors.Is(err, store.ErrCorrupt) {
		return false, nil
	}
	return err == nil, err
}

func (n *Node) reportLost(reason lostError) {
	l := &n.storeWatch.lost
	l.checked = now()
	n.observed.Refuse(errStoreLost)
	n.storePin.foreign.Store(true)
	url := store.Redact(n.config.Store)
	if dir, _ := n.config.StoreDir(); dir != "" { // the commands must work in any directory
		scheme, path, _ := strings.Cut(url, ":")
		if full, err := filepath.Abs(path); err == nil {
			url = scheme + ":" + full
		}
	}
	flag := shell.Quote("--store=" + url)
	if n.config.StoreUser != "" {
		flag += " " + shell.Quote("--store.user="+n.config.StoreUser)
	}
	if n.config.StorePasswordFile != "" {
		flag += " " + shell.Quote("--store.password-file="+n.config.StorePasswordFile)
	}
	if n.config.Peered() && n.config.SecretFile != "" {
		flag += " " + shell.Quote("--secret-file="+n.config.SecretFile)
	}
	restore := "restore a backup: klatch store restore --replace"
	if _, ok := n.store.(store.Snapshotter); !ok {
		restore = "empty it and restore a backup: klatch store restore"
	}
	n.problems.Set(health.OtherStore, "")
	n.problems.Set(health.StoreLost, fmt.Sprintf("the store %s is not the one that this cluster has used: %s. "+
		"Put the store back, and the nodes recover by themselves; "+
		"or %s %s FILE; or start empty, which logs all users out: klatch store accept %[4]s", url, reason, restore,
		flag))
	if n.cluster != nil {
		n.cluster.SetStore(lostPrefix+l.expected.String(), url)
	}
}

// confirmedMisses trusts "not found" only while the store still has its ID. Otherwise, if the store were emptied, users
// would lose their cookies before the next store check and stay logged out after it is restored. Once that check has
// seen a different ID, the check decides whether the store may be read.
type confirmedMisses struct {
	*monitor.Store
	raw  store.Store
	pin  *storePin
	next atomic.Pointer[time.Time] // misses before this time need no confirmation
}

// Get implements store.Store.
func (c *confirmedMisses) Get(ctx context.Context, key proto.Key) (store.Record, error) {
	record, err := c.Store.Get(ctx, key)
	if errors.Is(err, store.ErrNotFound) && key.Kind != proto.KindNode {
		if err := c.confirm(ctx); err != nil {
			return record, fmt.Errorf("get %s: %w", key, err)
		}
	}
	return record, err
}

// GetMany implements store.Store.
func (c *confirmedMisses) GetMany(ctx context.Context, keys []proto.Key) ([]store.Record, error) {
	records, err := c.Store.GetMany(ctx, keys)
	if slices.ContainsFunc(records, func(r store.Record) bool { return r.CAS == store.Absent }) {
		if err := c.confirm(ctx); err != nil {
			return nil, fmt.Errorf("get %d records: %w", len(keys), err)
		}
	}
	return records, err
}

// confirm fails unless the store has its ID. While the ID is present, it is read at most once per missInterval.
func (c *confirmedMisses) confirm(ctx context.Context) error {
	began := now()
	if next := c.next.Load(); c.pin.foreign.Load() || next != nil && began.Before(*next) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, identifyTimeout)
	defer cancel()
	id, failed := c.raw.Get(ctx, idKey)
	_, automatic := parseAutomaticID(string(id.Value))
	switch pinned := c.pin.id.Load(); {
	case errors.Is(failed, store.ErrNotFound) && pinned == nil:
		return errUninitialized
	case errors.Is(failed, store.ErrNotFound), failed == nil && automatic && pinned != nil &&
		*pinned != string(id.Value):
		return errStoreLost
	case failed != nil: // possibly only the server that holds the ID is down
		c.next.Store(new(now().Add(storeWatchInterval)))
	default:
		c.next.Store(new(began.Add(missInterval)))
	}
	return nil
}
