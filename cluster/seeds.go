package cluster

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"strings"
	"time"

	"go.uber.org/zap"
)

// lostPerRound caps the failed members retried per round, because each attempt may run until its timeout.
const lostPerRound = 3

// Join joins the members at the given host:port addresses and returns the number joined, or an error if there were
// none. If ctx is canceled, Join stops after the current exchange, which has its own timeout.
func (c *Cluster) Join(ctx context.Context, addrs ...string) (joined int, failed error) {
	done := make(chan struct{})
	if !c.joins.Go(func() {
		defer close(done)
		for _, a := range addrs {
			n, err := c.joinSeed(ctx, a)
			joined += n
			failed = errors.Join(failed, err)
		}
	}) {
		return 0, ErrClosed
	}
	<-done
	if joined > 0 {
		return joined, nil
	}
	return 0, failed
}

// maxJoinAddresses caps the addresses that [Cluster.JoinAddresses] tries. One live member is enough to learn of all
// others.
const maxJoinAddresses = 64

// JoinAddresses makes one attempt to join each failed member and each address given to [Cluster.SetJoinAddresses], up
// to 64 in all. It returns when all attempts have ended or ctx is done. The attempts are concurrent, so any number of
// dead addresses costs one timeout.
func (c *Cluster) JoinAddresses(ctx context.Context) {
	sought := c.members.lost()
	rand.Shuffle(len(sought), func(a, b int) { sought[a], sought[b] = sought[b], sought[a] })
	sought = sought[:min(len(sought), maxJoinAddresses)]
	ended := make(chan struct{}, len(sought))
	for _, addr := range sought {
		if !c.joins.Go(func() {
			c.members.noteAttempt(addr, c.join(addr))
			ended <- struct{}{}
		}) {
			return
		}
	}
	for range sought {
		select {
		case <-ended:
		case <-ctx.Done():
			return
		}
	}
}

// JoinError returns the error of the last attempt to join an address given to [Cluster.SetJoinAddresses], or nil.
func (c *Cluster) JoinError(address string) error {
	addr, _ := netip.ParseAddrPort(address)
	c.members.mu.Lock()
	defer c.members.mu.Unlock()
	return c.members.attempts[addr]
}

// eagerPause is the initial backoff after a failed join. It is short, so that nodes started together find each other
// quickly and a restarted member rejoins quickly. It doubles after each failed round, up to the interval.
const eagerPause = 250 * time.Millisecond

// keepJoining periodically joins the seeds and failed members, until the cluster closes.
func (c *Cluster) keepJoining() {
	ctx, interval := c.joining, c.opts.rejoinInterval
	outcomes := map[string]string{} // the last outcome for each seed
	eager := eagerPause
	for first := true; ; first = false {
		pause := interval
		joined, refused := c.joinSeeds(ctx, outcomes)
		if first {
			if len(c.members.live()) == 0 { // with a live peer, one seed's rejection does not matter
				c.refused = refused
			}
			close(c.seedsTried)
		}
		if c.rejoinLost(ctx) && joined {
			eager = eagerPause
		} else {
			pause = min(eager, interval)
			eager = min(2*eager, interval)
		}
		// Jitter keeps nodes that started together from retrying in lockstep.
		pause = time.Duration(float64(pause) * (0.8 + 0.4*rand.Float64()))
		select {
		case <-ctx.Done():
			return
		case <-c.members.search:
			eager = eagerPause
		case <-time.After(pause):
		}
	}
}

// joinSeeds tries each seed once, and reports whether all are joined. refused is ErrOtherKey if a seed has different
// keys.
func (c *Cluster) joinSeeds(ctx context.Context, outcomes map[string]string) (joined bool, refused error) {
	joined = true
	for _, seed := range c.opts.Seeds {
		n, err := c.joinSeed(ctx, seed)
		if ctx.Err() != nil {
			return false, nil
		}
		if errors.Is(err, ErrSelf) { // all nodes may share one seed list
			err = nil
		}
		c.logOutcome(outcomes, seed, n, err)
		if errors.Is(err, ErrOtherKey) {
			refused = err
		}
		joined = joined && err == nil
	}
	return joined, refused
}

// rejoinLost tries some of the lost members, and reports whether none is left.
func (c *Cluster) rejoinLost(ctx context.Context) bool {
	lost := c.members.lost()
	rand.Shuffle(len(lost), func(a, b int) { lost[a], lost[b] = lost[b], lost[a] })
	for _, addr := range lost[:min(len(lost), lostPerRound)] {
		if ctx.Err() != nil {
			return false
		}
		err := c.join(addr)
		c.members.noteAttempt(addr, err)
		if err == nil {
			c.log.Info("reconnected to a failed member", zap.Stringer("address", addr))
		}
	}
	return len(c.members.lost()) == 0
}

// joinSeed joins every address of a seed and returns how many are now members. It fails only if none is, with ErrSelf
// if the seed resolves only to this node.
func (c *Cluster) joinSeed(ctx context.Context, seed string) (int, error) {
	addrs, err := resolve(ctx, c.opts.resolver, seed)
	if err != nil {
		return 0, err
	}
	n := 0
	var failed error
	for _, addr := range addrs {
		switch {
		case ctx.Err() != nil:
			return n, ctx.Err()
		case addr.String() == c.address:
			failed = errors.Join(failed, fmt.Errorf("join %s: %w", addr, ErrSelf))
		case c.members.has(addr):
			n++
		default:
			if err := c.join(addr); err != nil {
				failed = errors.Join(failed, err)
			} else if !c.members.has(addr) && c.isSelf(ctx, addr) { // e.g. loopback, with a wildcard bind
				failed = errors.Join(failed, fmt.Errorf("join %s: %w", addr, ErrSelf))
			} else {
				n++
			}
		}
	}
	if n > 0 {
		return n, nil
	}
	return 0, failed
}

// logOutcome logs the first outcome for a seed, and then each change.
func (c *Cluster) logOutcome(outcomes map[string]string, seed string, n int, err error) {
	outcome, before := outcomeOf(err), outcomes[seed]
	if before == outcome {
		return
	}
	outcomes[seed] = outcome
	if err != nil {
		log := c.log.Warn
		if before == outcomeOf(nil) { // the member's failure is already logged
			log = c.log.Info
		}
		if c.opts.SeedsStarting && outcome == outcomeOf(ErrUnreachable) {
			log = c.log.Info
		}
		log("cannot join the seed; retrying in the background",
			zap.String("seed", seed), zap.Duration("every", c.opts.rejoinInterval), zap.Error(err))
		return
	}
	c.log.Info("seed joined", zap.String("seed", seed), zap.Int("addresses", n))
}

// outcomeOf classifies err, omitting details that vary between attempts, such as ports.
func outcomeOf(err error) string {
	if err == nil {
		return "joined"
	}
	for _, kind := range []error{ErrOtherKey, ErrOtherCluster, ErrOtherRelease} {
		if errors.Is(err, kind) {
			return kind.Error()
		}
	}
	return ErrUnreachable.Error()
}

// resolve returns all addresses of a seed. DNS results are not cached, because they may change.
func resolve(ctx context.Context, resolver resolver, seed string) ([]netip.AddrPort, error) {
	host, port, err := splitSeed(seed)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	ips := []netip.Addr{}
	if ip, err := netip.ParseAddr(host); err == nil {
		ips = append(ips, ip)
	} else if ips, err = resolver.LookupNetIP(ctx, "ip", host); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrUnreachable, err)
	}
	addrs := make([]netip.AddrPort, 0, len(ips))
	for _, ip := range ips {
		addrs = append(addrs, netip.AddrPortFrom(ip.Unmap(), port))
	}
	if len(addrs) == 0 {
		return nil, fmt.Errorf("%w: %s has no address", ErrUnreachable, host)
	}
	return addrs, nil
}

// join performs a push/pull sync with the node at addr. It classifies an error by its message, because memberlist
// exposes the cause only as text.
func (c *Cluster) join(addr netip.AddrPort) error {
	_, err := c.memberlist.Join([]string{addr.String()})
	if err == nil {
		return nil
	}
	text := strings.Join(strings.Fields(err.Error()), " ")
	kind := ErrUnreachable
	switch {
	case containsAny(text, "could decrypt"):
		return fmt.Errorf("join %s: %w", addr, ErrOtherKey) // the text adds nothing
	case containsAny(text, "is not encrypted"): // nodes encrypt every reply
		return fmt.Errorf("join %s: %w: that is not a gossip port; use the port of --gossip, 7946 by default",
			addr, ErrUnreachable)
	case containsAny(text, "EOF", "connection reset", "broken pipe"):
		kind = ErrOtherCluster
	case containsAny(text, "is incompatible"):
		kind = ErrOtherRelease
	}
	return fmt.Errorf("join %s: %w (%s)", addr, kind, text)
}

// isSelf reports whether addr leads back to this node.
func (c *Cluster) isSelf(ctx context.Context, addr netip.AddrPort) bool {
	conn, err := openBus(ctx, c.conns.dial, c.guard, addr, c.self.Incarnation, streamTimeout)
	if err == nil {
		conn.Close()
	}
	return err == nil
}
