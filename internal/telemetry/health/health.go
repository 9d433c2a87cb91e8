// Package health keeps the list of problems that a node has now. /readyz, klatch status, the metrics and the log all show this
// list, so they never disagree.
package health

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
)

// Kind is a kind of problem.
type Kind struct {
	// Name identifies the kind in /readyz and in the metrics. It never changes, because alerts depend on it.
	Name string
	// NotReady means that load balancers must not send requests to a node with such a problem. Use it only if other nodes can
	// answer better: if every node has the same problem, no node would be left.
	NotReady bool
}

// The kinds of problems. docs/how-to/troubleshooting.md says what an operator should do about each.
var (
	ClockOff        = Kind{"clock-off", true}         // the clock of this node differs from the clocks of the other nodes
	NameTaken       = Kind{"name-taken", true}        // another live node has the same name
	OtherStore      = Kind{"other-store", true}       // the other nodes use another store
	StoreReplaced   = Kind{"store-replaced", true}    // another store has taken the place of the one that the node began with
	ClocksDiffer    = Kind{"clocks-differ", false}    // the clocks of two nodes differ, and it is not clear which one is wrong
	PeerUnreachable = Kind{"peer-unreachable", false} // another node uses the store, but does not answer this node
	Unreachable     = Kind{"unreachable", true}       // the other nodes cannot connect to the address that this node announces
	Isolated        = Kind{"isolated", true}          // the store is unavailable here, and other nodes may still write to it
	StoreDown       = Kind{"store-down", false}       // the store does not answer
	DiskLow         = Kind{"disk-low", false}         // the disk of the store is nearly full
	MemberFailed    = Kind{"member-failed", false}    // the member of this node in the nodes' own store has failed, or its data is corrupt
	StoreFull       = Kind{"store-full", false}       // the store takes no new records, or soon takes none
	FilesLow        = Kind{"files-low", false}        // the process can open few more files and connections
	StoreReadOnly   = Kind{"store-read-only", false}  // the store answers reads and refuses writes
	StoreCorrupt    = Kind{"store-corrupt", false}    // some records of the store cannot be read
	NetworkFile     = Kind{"network-file", false}     // the file of the store is on a network file system

	StoreWaiting     = Kind{"store-waiting", true}      // the nodes hold the data, and this one waits for the others
	MemberAway       = Kind{"member-away", false}       // the nodes hold the data, and too few of them have it now
	NoQuorum         = Kind{"no-quorum", false}         // the nodes hold the data, and too few voters respond for any write
	StoreUnconfirmed = Kind{"store-unconfirmed", false} // no other node has confirmed that the data of this node is the newest

	StoreRolledBack = Kind{"store-rolled-back", false} // the store has lost acknowledged writes a short time ago
	StandbyMissing  = Kind{"standby-missing", false}   // no synchronous standby of the store confirms writes

	StoreDegraded = Kind{"store-degraded", true} // the store fails or is slow for this node, and works for a ready peer
	DiskSlow      = Kind{"disk-slow", false}     // the disk with this node's part of the store hangs or is very slow

	BackupFailed = Kind{"backup-failed", false} // the last scheduled backup has failed, or is overdue

	StoreRestoring = Kind{"store-restoring", true} // a backup or another store is being copied into the store
	StoreLost      = Kind{"store-lost", true}      // the store that the cluster has used is missing or empty
	StoreMoved     = Kind{"store-moved", true}     // the records of the store are in another one now
	StoreKey       = Kind{"store-key", true}       // records are encrypted with a key that this node does not have
)

// Kinds lists all kinds.
var Kinds = []Kind{ClockOff, ClocksDiffer, PeerUnreachable, Unreachable, NameTaken, OtherStore, StoreReplaced, StoreLost, StoreRestoring, StoreMoved, StoreKey, StoreWaiting, StoreDegraded, DiskSlow, Isolated, StoreDown, StoreUnconfirmed, MemberAway, NoQuorum, StoreReadOnly, StandbyMissing, StoreRolledBack, StoreCorrupt, StoreFull, MemberFailed, DiskLow, BackupFailed, FilesLow, NetworkFile}

// Problem is a problem that a node has now.
type Problem struct {
	Kind  Kind
	Text  string    // what is wrong, and what to do about it
	Since time.Time // when the problem began
}

// Problems is the list of problems of one node. It is safe for concurrent use. Create it with [New]. A nil list stays empty.
type Problems struct {
	logger *zap.Logger

	mu  sync.Mutex                // held while the list changes
	now atomic.Pointer[[]Problem] // never changed in place, so that requests read it without a lock
}

// New returns an empty list. It writes a log line when a problem begins and when it ends.
func New(logger *zap.Logger) *Problems { return &Problems{logger: logger} }

// Set says whether the node has a problem of this kind. The text says what is wrong and what to do about it. An empty text means
// that there is no such problem, or that it is over.
func (p *Problems) Set(kind Kind, text string) {
	if p == nil || text == "" && !p.Has(kind) {
		return
	}
	// The list changes before the log says so, so an operator who reads the line finds the same in /readyz. The lock is
	// free by then, because a log on a hung disk blocks.
	switch before, had := p.update(kind, text); {
	case !had && text != "" && kind.NotReady:
		p.logger.Error("not ready: "+text, zap.String("problem", kind.Name))
	case !had && text != "":
		p.logger.Warn(text, zap.String("problem", kind.Name))
	case had && text == "":
		p.logger.Info("a problem is over", zap.String("problem", kind.Name), zap.Duration("lasted", time.Since(before.Since)))
	}
}

// update changes the list, and returns the previous problem of this kind.
func (p *Problems) update(kind Kind, text string) (before Problem, had bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	next := slices.Clone(p.Now())
	i := slices.IndexFunc(next, func(known Problem) bool { return known.Kind == kind })
	if i >= 0 {
		before = next[i]
	}
	switch {
	case i < 0 && text != "":
		next = append(next, Problem{Kind: kind, Text: text, Since: time.Now()})
	case i >= 0 && text != "":
		next[i].Text = text
	case i >= 0:
		next = slices.Delete(next, i, i+1)
	}
	p.now.Store(&next)
	return before, i >= 0
}

// Now returns the problems that the node has now. The oldest is first. The caller must not change the slice.
func (p *Problems) Now() []Problem {
	if p == nil {
		return nil
	}
	if now := p.now.Load(); now != nil {
		return *now
	}
	return nil
}

// Has reports whether the node has a problem of this kind now.
func (p *Problems) Has(kind Kind) bool {
	return slices.ContainsFunc(p.Now(), func(known Problem) bool { return known.Kind == kind })
}
