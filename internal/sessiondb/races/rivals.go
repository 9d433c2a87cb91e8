package races

import (
	"hash/fnv"
	"iter"
	"sync"
	"unique"

	"klatch/proto"
)

// This file finds the route that has saved first in a race.
//
// Only the second save notices a conflict, and the stored session does not say which route has changed it. So each node
// remembers its latest writes, and the node with the conflict asks all nodes for them, in the background.

const (
	// maxWrites is how many writes of attributes a node remembers, at 24 bytes each.
	maxWrites = 1 << 15
	// maxWritesPerSave keeps one large save from displacing the others.
	maxWritesPerSave = 64
	// maxQueries limits the conflicts in one search. If there are more, the next ones will name the same routes.
	maxQueries = 100
)

// Overlap is the part of a session's history that a request has missed.
type Overlap struct {
	Session string        // its ID
	After   proto.Version // the version that the request has loaded
	Until   proto.Version // the version that its save has found; zero if unknown
}

// Query asks for the last write of an attribute during an overlap.
type Query struct {
	Key   uint64        `json:"key"` // see keyOf
	After proto.Version `json:"after"`
	Until proto.Version `json:"until"`
}

// Write is the result of a [Query]. Its version is zero if the node knows of none.
type Write struct {
	Version proto.Version `json:"version"`
	Route   Route         `json:"route"`
}

// Rivals adds to the entries of a [Log] the routes that have saved first. It is safe for concurrent use.
type Rivals struct {
	log     *Log
	pending chan search

	mu     sync.Mutex
	writes []remembered // a ring
	oldest int          // its index, once the ring is full
}

type remembered struct {
	key     uint64
	version proto.Version
	route   unique.Handle[Route]
}

// search is a conflict whose first route is still unknown.
type search struct {
	tenant  string
	entry   key
	queries []Query // the first that has a result counts
}

// NewRivals returns the Rivals of a log. The caller must keep calling Resolve.
func NewRivals(log *Log) *Rivals { return &Rivals{log: log, pending: make(chan search, maxQueries)} }

// keyOf identifies an attribute of a session, or the whole session if attribute is empty. It is the same on all nodes.
func keyOf(tenant, session, attribute string) uint64 {
	h := fnv.New64a()
	for _, part := range []string{tenant, session, attribute} {
		_, _ = h.Write([]byte(part)) // never fails
		_, _ = h.Write([]byte{0})
	}
	return h.Sum64()
}

// Saved remembers that a route has written some attributes, and has so produced a version of a session.
func (r *Rivals) Saved(tenant, session string, version proto.Version, route Route, attributes iter.Seq[string]) {
	masked := unique.Make(MaskRoute(route))
	r.mu.Lock()
	defer r.mu.Unlock()
	r.remember(remembered{keyOf(tenant, session, ""), version, masked})
	count := 0
	for name := range attributes {
		if count == maxWritesPerSave {
			break
		}
		r.remember(remembered{keyOf(tenant, session, name), version, masked})
		count++
	}
}

func (r *Rivals) remember(w remembered) {
	if len(r.writes) < maxWrites {
		r.writes = append(r.writes, w)
		return
	}
	r.writes[r.oldest] = w
	r.oldest = (r.oldest + 1) % maxWrites
}

// Search schedules the search for the first route of a conflict that is in the log. It does not block.
func (r *Rivals) Search(tenant string, e Entry, missed Overlap) {
	if !e.curable() || missed.Until <= missed.After {
		return
	}
	s := search{tenant: tenant, entry: key{MaskName(e.Attribute), MaskRoute(e.Route)}}
	s.queries = []Query{{keyOf(tenant, missed.Session, e.Attribute), missed.After, missed.Until}}
	if e.Dropped > 0 { // a page that shows the cart loses its stamp to a request that has written only the cart
		s.queries = append(s.queries, Query{keyOf(tenant, missed.Session, ""), missed.After, missed.Until})
	}
	select {
	case r.pending <- s:
	default:
	}
}

// Find returns this node's result for each query.
func (r *Rivals) Find(queries []Query) []Write {
	byKey := map[uint64][]int{}
	for i, q := range queries {
		byKey[q.Key] = append(byKey[q.Key], i)
	}
	found := make([]Write, len(queries))
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, w := range r.writes {
		for _, i := range byKey[w.key] {
			if w.version > max(queries[i].After, found[i].Version) && w.version <= queries[i].Until {
				found[i] = Write{w.version, w.route.Value()}
			}
		}
	}
	return found
}

// Resolve waits for a search, and then performs all that are pending. findAll returns the results of Find on all nodes
// that respond. Resolve returns false if done is closed first.
func (r *Rivals) Resolve(done <-chan struct{}, findAll func([]Query) [][]Write) bool {
	var searches []search
	select {
	case s := <-r.pending:
		searches = append(searches, s)
	case <-done:
		return false
	}
	for range len(r.pending) {
		searches = append(searches, <-r.pending)
	}
	var queries []Query
	for _, s := range searches {
		queries = append(queries, s.queries...)
	}
	found := latest(findAll(queries), len(queries))
	for _, s := range searches {
		for _, w := range found[:len(s.queries)] {
			if w.Version != 0 {
				r.log.addFirst(s.tenant, s.entry, w.Route)
				break
			}
		}
		found = found[len(s.queries):]
	}
	return true
}

// latest returns, for each of n queries, the latest write that any node has found.
func latest(byNode [][]Write, n int) []Write {
	all := make([]Write, n)
	for _, found := range byNode {
		for i, w := range found[:min(len(found), n)] {
			if w.Version > all[i].Version {
				all[i] = w
			}
		}
	}
	return all
}
