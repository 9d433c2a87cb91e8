// Package health tracks a node's active problems. /readyz, klatch status, the metrics and the log all report this one
// list, so they never disagree.
package health

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/dustin/go-humanize/english"
	"go.uber.org/zap"
)

// Kind is a kind of problem.
type Kind struct {
	// Name identifies the kind in /readyz and in the metrics. It never changes, because alerts depend on it.
	Name string
	// NotReady takes a node with this problem out of load balancing. Use it only if other nodes can do better: a
	// problem that affects every node would leave none.
	NotReady bool
}

// The kinds of problems. docs/operations/troubleshooting.md says what an operator should do about each.
var (
	ClockOff        = Kind{"clock-off", true}         // this node's clock is skewed relative to the others
	NameTaken       = Kind{"name-taken", true}        // another live node has the same name
	OtherStore      = Kind{"other-store", true}       // the other nodes use another store
	StoreReplaced   = Kind{"store-replaced", true}    // the store is no longer the one the node started with
	ClocksDiffer    = Kind{"clocks-differ", false}    // two clocks disagree, and either may be wrong
	SettingsDiffer  = Kind{"settings-differ", false}  // a peer has another value for a cluster-wide setting
	UDPBlocked      = Kind{"udp-blocked", false}      // a peer reaches this node only over TCP
	PeerUnreachable = Kind{"peer-unreachable", false} // a node uses the store but does not respond to this one
	Unreachable     = Kind{"unreachable", true}       // peers cannot connect to this node's advertised address
	Isolated        = Kind{"isolated", true}          // the store is unavailable here, but peers may still write
	StoreDown       = Kind{"store-down", false}       // the store is unavailable
	DiskLow         = Kind{"disk-low", false}         // the store's disk is nearly full
	MemberFailed    = Kind{"member-failed", false}    // the embedded store member has failed or is corrupt
	StoreFull       = Kind{"store-full", false}       // the store is full or nearly full
	QuotaFull       = Kind{"quota-full", false}       // a tenant is near a quota, or cache writes are refused
	SpaceScarce     = Kind{"space-scarce", false}     // guests expire early, or a cache has shrunk, to save space
	QuotasIgnored   = Kind{"quotas-ignored", false}   // a quota is set, but the store cannot be measured
	FilesLow        = Kind{"files-low", false}        // the process is running out of file descriptors
	FileRefused     = Kind{"file-refused", false}     // a changed file cannot be reloaded
	CPULow          = Kind{"cpu-low", false}          // requests queue for lack of CPU time
	StoreReadOnly   = Kind{"store-read-only", false}  // the store serves reads but rejects writes
	StoreCorrupt    = Kind{"store-corrupt", false}    // some records are unreadable
	NetworkFile     = Kind{"network-file", false}     // the store file is on a network file system

	PeerUnregistered = Kind{"peer-unregistered", false} // a member is not registered in the same store
	SecretDiffers    = Kind{"secret-differs", false}    // a peer or the secret file has another cluster secret
	TokensRefused    = Kind{"tokens-refused", false}    // clients keep sending unknown tokens

	Bootstrapping    = Kind{"bootstrapping", true}      // embedded store: waiting for the first start of the cluster
	OtherCluster     = Kind{"other-cluster", true}      // embedded store: this node has the data of another cluster
	StoreWaiting     = Kind{"store-waiting", true}      // embedded store: waiting for the other nodes
	MemberAway       = Kind{"member-away", false}       // embedded store: too few replicas are reachable
	NoQuorum         = Kind{"no-quorum", false}         // embedded store: too few voters respond to commit writes
	StoreUnconfirmed = Kind{"store-unconfirmed", false} // no peer has confirmed that the local data is current

	StoreRolledBack = Kind{"store-rolled-back", false} // the store recently lost acknowledged writes
	StandbyMissing  = Kind{"standby-missing", false}   // no synchronous standby is confirming writes

	StorePartial = Kind{"store-partial", false} // some shards of the store fail requests
	StoreUnsafe  = Kind{"store-unsafe", false}  // the store's setup puts data or writes at risk

	CompactionDenied = Kind{"compaction-denied", false} // etcd is filling up with revisions that klatch may not discard

	StoreDegraded = Kind{"store-degraded", true} // the store is failing or slow here, but works for a ready peer
	DiskSlow      = Kind{"disk-slow", false}     // the embedded store member's disk is hung or very slow

	StoreRestoring = Kind{"store-restoring", true} // a backup is being restored
	StoreLost      = Kind{"store-lost", true}      // the cluster's store is missing or empty
	StoreKey       = Kind{"store-key", true}       // records are encrypted with a key that this node does not have

	InvalidationsUnstored = Kind{"invalidations-unstored", false} // failed invalidations of a cache are being retried

	CacheUnavailable = Kind{"cache-unavailable", false} // calls to the application caches find no leader
	CacheFull        = Kind{"cache-full", false}        // the application caches have evicted small written values
)

// coreKinds lists the kinds above. Modules declare their own.
var coreKinds = []Kind{
	ClockOff, ClocksDiffer, UDPBlocked, PeerUnreachable, PeerUnregistered, Unreachable, NameTaken,
	OtherStore, StoreReplaced, StoreLost, Bootstrapping, OtherCluster, SecretDiffers, TokensRefused,
	StoreRestoring, StoreKey, StoreWaiting, StoreDegraded, DiskSlow, Isolated, StoreDown, StoreUnconfirmed,
	MemberAway, NoQuorum, StoreReadOnly, StandbyMissing, StoreRolledBack, StoreCorrupt, StoreFull, MemberFailed,
	QuotaFull, DiskLow, FilesLow, FileRefused, CPULow, NetworkFile, SettingsDiffer, StorePartial, StoreUnsafe,
	InvalidationsUnstored, SpaceScarce, QuotasIgnored, CompactionDenied, CacheUnavailable, CacheFull,
}

// Problem is an active problem on a node.
type Problem struct {
	Kind  Kind
	Text  string    // what is wrong, and what to do about it
	Since time.Time // when the problem began
}

// LastResortDelay is how long a failure must last before a problem's text suggests a destructive command. At first, a
// pause, a restart or a brief partition looks like a permanent loss, and the cluster heals from those by itself.
const LastResortDelay = 2 * time.Minute

// Symptom returns the part of a problem's text that says what is wrong, without the advice.
func Symptom(text string) string {
	symptom, _, _ := strings.Cut(text, ": ")
	return symptom
}

// NameNodes refers to nodes in a one-line summary: "n1, n2 and n3", or "29 nodes" if there are more than four.
func NameNodes(names []string) string {
	if len(names) > 4 {
		return fmt.Sprintf("%d nodes", len(names))
	}
	return english.WordSeries(names, "and")
}

// Problems is a node's list of active problems. It is safe for concurrent use. Create one with [New]. A nil *Problems
// is always empty.
type Problems struct {
	logger   *zap.Logger
	declared []Kind

	mu  sync.Mutex                // serializes updates
	now atomic.Pointer[[]Problem] // copy-on-write, so that readers need no lock
}

// New returns an empty list that logs the start and end of each problem.
func New(logger *zap.Logger) *Problems { return &Problems{logger: logger} }

// Declare adds a module's kind to those of Kinds. It must be called before the node serves requests.
func (p *Problems) Declare(kind Kind) { p.declared = append(p.declared, kind) }

// Kinds returns all kinds of problems that the node can have.
func (p *Problems) Kinds() []Kind { return slices.Concat(coreKinds, p.declared) }

// Set raises or updates a problem of the given kind. text says what is wrong and what to do about it; an empty text
// clears the problem.
func (p *Problems) Set(kind Kind, text string) {
	if p == nil || text == "" && !p.Has(kind) {
		return
	}
	// Update before logging, so that /readyz agrees with the log line. Log outside the lock, because logging blocks on
	// a hung disk.
	switch before, had := p.update(kind, text); {
	case !had && text != "" && kind.isNormal():
		p.logger.Info("not ready: "+text, zap.String("problem", kind.Name))
	case !had && text != "" && kind.NotReady:
		p.logger.Error("not ready: "+text, zap.String("problem", kind.Name))
	case !had && text != "":
		p.logger.Warn(text, zap.String("problem", kind.Name))
	case had && text == "":
		p.logger.Info("problem resolved", zap.String("problem", kind.Name),
			zap.Duration("lasted", time.Since(before.Since)))
	}
}

// isNormal reports whether a problem is part of an ordinary start, and thus deserves no warning. If StoreWaiting lasts,
// StoreDown follows.
func (k Kind) isNormal() bool { return k == StoreWaiting || k == Bootstrapping }

// Revise is like Set for a problem whose cause can change. It logs the problem again when the advice changes, which is
// the part of the text after the first colon.
func (p *Problems) Revise(kind Kind, text string) {
	before := p.Now()
	p.Set(kind, text)
	_, advice, _ := strings.Cut(text, ": ")
	if slices.ContainsFunc(before, func(old Problem) bool {
		return old.Kind == kind && !strings.HasSuffix(old.Text, advice)
	}) {
		level := zap.WarnLevel
		if kind.isNormal() {
			level = zap.InfoLevel
		}
		p.logger.Log(level, text, zap.String("problem", kind.Name))
	}
}

// SetIf is like Set. It raises the problem with a formatted text if active is true, and otherwise clears it.
func (p *Problems) SetIf(active bool, kind Kind, format string, args ...any) {
	text := ""
	if active {
		text = fmt.Sprintf(format, args...)
	}
	p.Set(kind, text)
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

// Now returns the active problems, oldest first. The caller must not modify the slice.
func (p *Problems) Now() []Problem {
	if p == nil {
		return nil
	}
	if now := p.now.Load(); now != nil {
		return *now
	}
	return nil
}

// Has reports whether a problem of the given kind is active.
func (p *Problems) Has(kind Kind) bool {
	return slices.ContainsFunc(p.Now(), func(known Problem) bool { return known.Kind == kind })
}

// Lasted returns how long the problem of the given kind has been active, or 0 if it is not.
func (p *Problems) Lasted(kind Kind) time.Duration {
	for _, problem := range p.Now() {
		if problem.Kind == kind {
			return time.Since(problem.Since)
		}
	}
	return 0
}

// LacksCluster reports whether the node has no embedded store to join. That explains all failures of its store calls.
func (p *Problems) LacksCluster() bool { return p.Has(Bootstrapping) || p.Has(OtherCluster) }
