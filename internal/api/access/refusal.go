package access

import (
	"context"
	"hash/maphash"
	"maps"
	"net/netip"
	"sync"
	"time"

	"go.uber.org/zap"

	"klatch/internal/clock"
)

const (
	// freeRefusals is the number of rejections per address before delays start. The count decays by one per second.
	freeRefusals = 5
	// delayStep is added to the delay for each further refusal.
	delayStep = 100 * time.Millisecond
	maxDelay  = 2 * time.Second
	// maxDelayed limits concurrently delayed rejections. Beyond it, requests are rejected immediately.
	maxDelayed = 256

	// logEvery is the minimum interval between log lines for one address. maxLogged limits the total lines per minute.
	logEvery  = time.Minute
	maxLogged = 60
)

// refusals counts, logs and delays rejected requests per remote address. Callers with a valid token are never delayed,
// because many clients may share a load balancer's address.
type refusals struct {
	seed   maphash.Seed
	logger *zap.Logger

	mu      sync.Mutex // guards the fields below
	reasons map[Reason]uint64
	delayed int
	// sources is indexed by address hash to bound memory. Colliding addresses share a count and may see longer delays.
	sources [1024]source
}

type source struct {
	refusals     float64 // decays by one per second
	last, logged time.Time
}

// Refuse counts and logs a rejection, and sleeps if the address has been rejected repeatedly. The name is that of the
// caller's token, if any.
func (f *refusals) Refuse(ctx context.Context, address string, reason Reason, name string) {
	delay, report := f.count(address, reason)
	if report {
		f.logger.Warn("API request rejected",
			zap.String("address", address), zap.String("reason", string(reason)), zap.String("token", name))
	}
	if delay <= 0 {
		return
	}
	_ = clock.Sleep(ctx, delay) // ends early if the caller disconnects
	f.mu.Lock()
	defer f.mu.Unlock()
	f.delayed--
}

// count records a rejection and returns how long to delay the response and whether to log it.
func (f *refusals) count(address string, reason Reason) (delay time.Duration, report bool) {
	now := time.Now()
	f.mu.Lock()
	defer f.mu.Unlock()
	f.reasons[reason]++
	s := &f.sources[maphash.Comparable(f.seed, network(address))%uint64(len(f.sources))]
	s.refusals = max(s.refusals-now.Sub(s.last).Seconds(), 0) + 1
	s.last = now
	report = now.Sub(s.logged) >= logEvery
	if report {
		s.logged = now
	}
	delay = min(time.Duration((s.refusals-freeRefusals)*float64(delayStep)), maxDelay)
	if delay <= 0 || f.delayed == maxDelayed {
		return 0, report
	}
	f.delayed++
	return delay, report
}

// Refusals returns the number of rejections by reason.
func (f *refusals) Refusals() map[Reason]uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return maps.Clone(f.reasons)
}

// network returns the prefix that identifies a caller: the full address for IPv4, or the /64 for IPv6, where a single
// host usually controls the whole prefix.
func network(address string) netip.Prefix {
	from, _ := netip.ParseAddrPort(address) // unparsable addresses share one count
	bits := 32
	if from.Addr().Unmap().Is6() {
		bits = 64
	}
	prefix, _ := from.Addr().Unmap().Prefix(bits)
	return prefix
}
