package appcache

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"klatch/cluster"
	"klatch/internal/clock"
	"klatch/proto"
)

// This file moves written values to their new owner when a node joins or leaves, so that no lock or counter is lost.
//
// The new owner *pulls* them. It first holds the calls for those keys. At the first page, the old owner begins to pass
// such calls on, and lets the running ones end. It then removes the entries, and sends them with their epochs. An entry
// that is lost, late or sent to the wrong node only costs a miss, because any later write has purged its key. Claims do
// not move: the new owner's first write of each key makes a purge.

const (
	// handoverTimeout bounds the handover of a joining or leaving node.
	handoverTimeout = 5 * time.Second
	// memberPollInterval is how often a call looks at the members, while it waits for them to change.
	memberPollInterval = 10 * time.Millisecond
	// maxPageBytes limits a page, unless it has only one entry.
	maxPageBytes = 512 << 10
)

var (
	pullMethod  = cluster.Method[pullCall, page]{Name: "handover.pull", AckTimeout: ackTimeout}
	adoptMethod = cluster.Method[adoptCall, struct{}]{Name: "handover.adopt", AckTimeout: ackTimeout}
	leftMethod  = cluster.Method[proto.Sender, struct{}]{Name: "handover.left", AckTimeout: ackTimeout}

	errLeaving = errors.New("the node is leaving")
)

// pullCall requests the entries of the keys that To owns among Owners.
type pullCall struct {
	To     proto.Sender
	Owners []string
	Pull   uint64 // identifies the pull
	Page   int    // from 0
	// FromLeaver means that the called node gives up all of its keys. Otherwise it counts as one of Owners.
	FromLeaver bool
}

// adoptCall makes a node pull the keys that it owns among Owners. From is not one of those if it is leaving.
type adoptCall struct {
	From   proto.Sender
	Owners []string
}

// page is the reply to a pullCall.
type page struct {
	Entries []movedEntry
	More    bool
	Joined  bool // the sender owns keys, even if gossip still shows it as joining
}

// transfer is a pull, at the old owner.
type transfer struct {
	owners []string
	pull   uint64
	began  time.Time

	mu   sync.Mutex // guards the fields below
	keys []entryKey // not sent yet
	sent int        // the number of pages
	last page       // for a repeated call
}

// Join takes over this node's keys from the other nodes. Call it once the node knows those, and before it becomes
// ready. If it fails, their values are lost, as in a crash of their owner.
func (s *Service) Join(ctx context.Context) error {
	s.moves.joining.Store(true)
	ctx, cancel := context.WithTimeout(ctx, handoverTimeout)
	defer cancel()
	// Nodes that join at the same time can get each other's keys. So this node also pulls from those that have
	// appeared during its pull, and those that have pulled from it too early must pull again.
	var pulled []proto.Sender
	var errs []error
	for {
		sources, canOwn := s.otherHolders()
		sources = slices.DeleteFunc(sources, func(source proto.Sender) bool { return slices.Contains(pulled, source) })
		if !canOwn || len(sources) == 0 {
			break
		}
		errs = append(errs, s.pull(ctx, sources, pullCall{Owners: append(s.owners(), s.opts.Self.Node)}))
		pulled = append(pulled, sources...)
	}
	for _, other := range pulled {
		if t := s.moves.transferTo(other); t != nil {
			_, err := cluster.Call(ctx, s.opts.Peers, other.Node, adoptMethod, adoptCall{s.opts.Self, t.owners})
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// Leave hands this node's keys over to the other nodes. Call it before the node stops serving. If it fails, their
// values are lost, as in a crash.
func (s *Service) Leave(ctx context.Context) error {
	s.moves.leaving.Store(true)
	holders, canOwn := s.otherHolders()
	if !canOwn || len(holders) == 0 {
		return nil
	}
	s.moves.pulling.Lock()
	s.moves.pulling.Unlock() //nolint:staticcheck // only waits for the pulls in flight
	ctx, cancel := context.WithTimeout(ctx, handoverTimeout)
	defer cancel()

	// The keys of a node that refuses, as one does that is leaving too, go to their next owners.
	owners := slices.DeleteFunc(s.owners(), func(node string) bool { return node == s.opts.Self.Node })
	var errs []error
	for len(owners) > 0 && ctx.Err() == nil {
		errs = eachConcurrently(owners, func(node string) error {
			_, err := cluster.Call(ctx, s.opts.Peers, node, adoptMethod, adoptCall{s.opts.Self, owners})
			return err
		})
		var willing []string
		for i, node := range owners {
			if errs[i] == nil {
				willing = append(willing, node)
			}
		}
		if len(willing) == len(owners) {
			break
		}
		owners = willing
	}
	s.setOwning(s.opts.Self, false)
	eachConcurrently(holders, func(holder proto.Sender) error {
		_, err := cluster.Call(ctx, s.opts.Peers, holder.Node, leftMethod, s.opts.Self)
		return err // that node keeps calling this one, which passes its calls on
	})
	return errors.Join(errs...)
}

// otherHolders returns the other members that may hold entries, and reports whether this node can hold any.
func (s *Service) otherHolders() (others []proto.Sender, selfCanOwn bool) {
	for _, m := range s.members() {
		if m.Name == s.opts.Self.Node {
			selfCanOwn = m.Meta.HTTP != ""
		} else if canOwn(m) {
			others = append(others, senderOf(m))
		}
	}
	return others, selfCanOwn
}

// serveAdopt serves adoptMethod.
func (s *Service) serveAdopt(ctx context.Context, c adoptCall) (struct{}, error) {
	if err := cluster.Detach(ctx); err != nil {
		return struct{}{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, handoverTimeout)
	defer cancel()
	leaves := !slices.Contains(c.Owners, c.From.Node)
	return struct{}{}, s.pull(ctx, []proto.Sender{c.From}, pullCall{Owners: c.Owners, FromLeaver: leaves})
}

// serveLeft serves leftMethod.
func (s *Service) serveLeft(_ context.Context, node proto.Sender) (struct{}, error) {
	s.setOwning(node, false)
	return struct{}{}, nil
}

// pull takes the keys that this node owns among c.Owners from the sources, and holds their calls meanwhile.
func (s *Service) pull(ctx context.Context, sources []proto.Sender, c pullCall) error {
	s.moves.pulling.RLock()
	defer s.moves.pulling.RUnlock()
	if s.moves.leaving.Load() {
		return errLeaving
	}
	c.To = s.opts.Self
	c.Pull = rand.Uint64()
	before := append(slices.Clone(c.Owners), sources[0].Node)
	defer s.owner.expect(func(key string) bool {
		return !c.FromLeaver || cluster.Owner(before, key) == sources[0].Node
	})()
	s.setOwning(s.opts.Self, true)
	if c.FromLeaver {
		s.moves.endTransfer(sources[0])
	}
	return errors.Join(eachConcurrently(sources, func(source proto.Sender) error {
		for c := c; ; c.Page++ {
			p, err := cluster.Call(ctx, s.opts.Peers, source.Node, pullMethod, c)
			if err != nil {
				return err
			}
			if p.Joined {
				s.setOwning(source, true)
			}
			if err := s.owner.receive(ctx, p.Entries); err != nil || !p.More {
				return err
			}
		}
	})...)
}

// servePull serves pullMethod.
func (s *Service) servePull(ctx context.Context, c pullCall) (page, error) {
	if err := cluster.Detach(ctx); err != nil {
		return page{}, err
	}
	if err := s.awaitMember(ctx, c.To); err != nil {
		return page{}, err
	}
	t := s.moves.transferTo(c.To)
	isFirst := t == nil || t.pull != c.Pull
	if isFirst {
		t = &transfer{owners: c.Owners, pull: c.Pull, began: time.Now()}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if isFirst {
		if !c.FromLeaver { // the other node may not count this one yet
			t.owners = append(t.owners, s.opts.Self.Node)
		}
		s.setOwning(c.To, true)
		s.moves.begin(c.To, t)
		t.keys = s.owner.keysToMove(func(key string) bool { return cluster.Owner(t.owners, key) == c.To.Node })
	}
	if c.Page == t.sent {
		t.last.Entries, t.keys = s.owner.release(t.keys)
		t.last.More = len(t.keys) > 0
		t.last.Joined = s.moves.isOwning(s.opts.Self)
		t.sent++
	}
	if c.Page != t.sent-1 {
		return page{}, fmt.Errorf("page %d is requested after %d pages", c.Page, t.sent)
	}
	return t.last, nil
}

// awaitMember waits until gossip shows a node that is about to take keys. A node that has just started can call this
// one sooner. This node could not pass any call on to it then, and would serve the keys without their entries.
func (s *Service) awaitMember(ctx context.Context, node proto.Sender) error {
	ctx, cancel := context.WithTimeout(ctx, handoverTimeout)
	defer cancel()
	isNode := func(m cluster.Member) bool { return senderOf(m) == node && canOwn(m) }
	if err := poll(ctx, func() bool { return slices.ContainsFunc(s.members(), isNode) }); err != nil {
		return fmt.Errorf("%s is no member yet: %w", node.Node, err)
	}
	return nil
}

// awaitPeers waits until this node knows who owns the keys. A client can call a restarted node before that has found
// its peers. The node would then take all keys for its own, and so for empty.
func (s *Service) awaitPeers(ctx context.Context) error {
	hasStarted := func(m cluster.Member) bool { return m.Name == s.opts.Self.Node && m.Meta.State != proto.Joining }
	return poll(ctx, func() bool { return s.moves.joining.Load() || slices.ContainsFunc(s.members(), hasStarted) })
}

// poll waits until a condition on the members holds.
func poll(ctx context.Context, holds func() bool) error {
	for !holds() {
		if err := clock.Sleep(ctx, memberPollInterval); err != nil {
			return err
		}
	}
	return nil
}

// eachConcurrently calls f for all elements at once, and returns its result for each.
func eachConcurrently[T any](all []T, f func(T) error) []error {
	errs := make([]error, len(all))
	var calls sync.WaitGroup
	for i, element := range all {
		calls.Go(func() { errs[i] = f(element) })
	}
	calls.Wait()
	return errs
}
