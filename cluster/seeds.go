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

// joiner periodically joins the seeds and failed members.
type joiner struct {
	seeds    []string
	interval time.Duration
	resolver resolver
	members  *members
	log      *zap.Logger
	// isSelf reports whether addr leads back to this node.
	isSelf func(ctx context.Context, addr netip.AddrPort) bool
	// join performs a push/pull sync with the node at addr.
	join func(addr netip.AddrPort) error

	outcomes map[string]string // the last outcome for each seed; only changes are logged
	searched chan struct{}     // closed after the first round
	refused  error             // see Cluster.Refused; set before searched is closed
}

// eagerPause is the initial backoff after a failed join. It is short, so that nodes started together find each other
// quickly and a restarted member rejoins quickly. It doubles after each failed round, up to the interval.
const eagerPause = 250 * time.Millisecond

func (j *joiner) run(ctx context.Context) {
	eager := eagerPause
	for first := true; ; first = false {
		pause := j.interval
		joined, refused := j.round(ctx)
		if joined {
			eager = eagerPause
		} else {
			pause = min(eager, j.interval)
			eager = min(2*eager, j.interval)
		}
		if first {
			if len(j.members.live()) == 0 { // with a live peer, one seed's rejection does not matter
				j.refused = refused
			}
			close(j.searched)
		}
		// Jitter keeps nodes that started together from retrying in lockstep.
		wait := time.NewTimer(time.Duration(float64(pause) * (0.8 + 0.4*rand.Float64())))
		select {
		case <-ctx.Done():
			wait.Stop()
			return
		case <-j.members.search:
			wait.Stop()
			eager = eagerPause
		case <-wait.C:
		}
	}
}

// round tries each seed once, then some of the lost members, and reports whether all are joined. refused is ErrOtherKey
// if a seed has different keys.
func (j *joiner) round(ctx context.Context) (joined bool, refused error) {
	joined = true
	for _, seed := range j.seeds {
		n, err := j.joinSeed(ctx, seed)
		if ctx.Err() != nil {
			return false, nil
		}
		if errors.Is(err, ErrSelf) { // all nodes may share one seed list
			err = nil
		}
		j.report(seed, n, err)
		if errors.Is(err, ErrOtherKey) {
			refused = err
		}
		joined = joined && err == nil
	}
	lost := j.members.lost()
	rand.Shuffle(len(lost), func(a, b int) { lost[a], lost[b] = lost[b], lost[a] })
	for _, addr := range lost[:min(len(lost), lostPerRound)] {
		if ctx.Err() != nil {
			return false, nil
		}
		if err := j.join(addr); err == nil {
			j.log.Info("reconnected to a failed member", zap.Stringer("address", addr))
		}
	}
	return joined && len(j.members.lost()) == 0, refused
}

// joinSeed joins every address of a seed and returns how many are now members. It fails only if none is, with ErrSelf
// if the seed resolves only to this node.
func (j *joiner) joinSeed(ctx context.Context, seed string) (int, error) {
	addrs, err := resolve(ctx, j.resolver, seed)
	if err != nil {
		return 0, err
	}
	n := 0
	var failed error
	for _, addr := range addrs {
		switch {
		case ctx.Err() != nil:
			return n, ctx.Err()
		case j.members.isSelf(addr):
			failed = errors.Join(failed, fmt.Errorf("join %s: %w", addr, ErrSelf))
		case j.members.has(addr):
			n++
		default:
			if err := j.join(addr); err != nil {
				failed = errors.Join(failed, err)
			} else if !j.members.has(addr) && j.isSelf(ctx, addr) { // e.g. loopback, with a wildcard bind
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

// report logs the first outcome for a seed, and then each change.
func (j *joiner) report(seed string, n int, err error) {
	outcome, before := outcomeOf(err), j.outcomes[seed]
	if before == outcome {
		return
	}
	j.outcomes[seed] = outcome
	if err != nil {
		log := j.log.Warn
		if before == outcomeOf(nil) { // the member's failure is already logged
			log = j.log.Info
		}
		log("cannot join the seed; the node works without it and keeps trying",
			zap.String("seed", seed), zap.Duration("every", j.interval), zap.Error(err))
		return
	}
	j.log.Info("seed joined", zap.String("seed", seed), zap.Int("addresses", n))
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

// joinError wraps a memberlist error in one of this package's errors. It matches on the message, because memberlist
// exposes the cause only as text.
func joinError(addr netip.AddrPort, err error) error {
	text := err.Error()
	has := func(parts ...string) bool {
		for _, part := range parts {
			if strings.Contains(text, part) {
				return true
			}
		}
		return false
	}
	kind := ErrUnreachable
	switch {
	case has("could decrypt"):
		kind = ErrOtherKey
	case has("EOF", "connection reset", "broken pipe"):
		kind = ErrOtherCluster
	case has("is incompatible"):
		kind = ErrOtherRelease
	}
	if kind == ErrOtherKey { // the text adds nothing
		return fmt.Errorf("join %s: %w", addr, kind)
	}
	return fmt.Errorf("join %s: %w (%s)", addr, kind, strings.Join(strings.Fields(text), " "))
}
