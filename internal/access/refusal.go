package access

import (
	"hash/maphash"
	"maps"
	"net/netip"
	"sync"
	"time"

	"go.uber.org/zap"
)

const (
	// logEvery is the minimum interval between log lines for one address. maxLogged limits the total lines per minute.
	logEvery  = time.Minute
	maxLogged = 60
)

// refusals counts and logs rejected requests. It does not delay them: that would tie up an application's workers, while
// someone who guesses tokens need not wait for the rejection.
type refusals struct {
	seed   maphash.Seed
	logger *zap.Logger

	mu      sync.Mutex // guards the fields below
	reasons map[Reason]uint64
	// logged has the time of the last line about each address. It is indexed by a hash to bound memory.
	logged [1024]time.Time
	// unknown has the times of the last rejections of unknown tokens and certificates, oldest first. It has several, so
	// that one typing error is not a problem.
	unknown [3]time.Time
}

// Refuse counts and logs a rejection. The name is that of the caller's token, if any.
func (f *refusals) Refuse(address string, reason Reason, name string) {
	if f.count(address, reason) {
		f.logger.Warn("API request rejected",
			zap.String("address", address), zap.String("reason", string(reason)), zap.String("token", name))
	}
}

// count records a rejection and reports whether to log it.
func (f *refusals) count(address string, reason Reason) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.reasons[reason]++
	if reason == UnknownToken || reason == UnknownName || reason == RemovedCA {
		copy(f.unknown[:], f.unknown[1:])
		f.unknown[len(f.unknown)-1] = time.Now()
	}
	logged := &f.logged[maphash.Comparable(f.seed, network(address))%uint64(len(f.logged))]
	if time.Since(*logged) < logEvery {
		return false
	}
	*logged = time.Now()
	return true
}

// Refusals returns the number of rejections by reason.
func (f *refusals) Refusals() map[Reason]uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return maps.Clone(f.reasons)
}

// KeepsRefusing reports whether three unknown tokens or certificates were rejected within the last minute.
func (f *refusals) KeepsRefusing() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return time.Since(f.unknown[0]) < time.Minute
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
