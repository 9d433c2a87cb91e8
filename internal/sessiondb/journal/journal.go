// Package journal remembers a cluster's recent logouts, so that a node can repeat those that its store loses.
//
// Each node keeps its own logouts and those that its peers announce, in memory, and starts with a copy of a peer's
// journal. The journal does no I/O: it only says whether a record from the store shows a login that has ended.
package journal

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"klatch/proto"
)

const (
	// Span is how long a logout is remembered. Only the time in which the store is known to work counts: if a standby
	// is promoted after an outage of an hour, the logouts that it lacks are an hour old.
	Span = 10 * time.Minute
	// maxStep is the most that one call of Advance adds to that time.
	maxStep = 2 * time.Second
)

// Journal holds the logouts of the last [Span], or the latest of them if there are too many. It is safe for concurrent
// use.
type Journal struct {
	limit int
	now   func() time.Time

	mu       sync.RWMutex // guards the fields below, and changes of epochs
	entries  []entry      // oldest first
	sessions map[uint64]struct{}
	users    map[proto.Key][]proto.Logout // the latest revocation by each application
	coverage Coverage
	age      time.Duration // the sum of the steps of Advance
	advanced time.Time

	// Every request looks up its tenant's epoch, so that takes no lock. Epochs do not count towards the limit.
	epochs    sync.Map // entry by tenant
	hasEpochs atomic.Bool
}

type entry struct {
	proto.Logout
	age   time.Duration // that of the journal when it got the entry
	added int64         // in Unix milliseconds
}

// Coverage says how far back a journal reaches.
type Coverage struct {
	Since time.Time // it has no earlier logouts
	Full  bool      // that is because of its limit
}

// New returns a journal for up to limit logouts.
func New(limit int, now func() time.Time) *Journal {
	j := &Journal{limit: limit, now: now}
	j.Clear()
	return j
}

// Clear forgets all logouts.
func (j *Journal) Clear() {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.release()
	j.epochs.Clear()
	j.hasEpochs.Store(false)
	j.coverage = Coverage{Since: j.now()}
}

// release frees the memory of the entries, which Go's maps would keep after a burst of logouts.
func (j *Journal) release() {
	j.entries = nil
	j.sessions = map[uint64]struct{}{}
	j.users = map[proto.Key][]proto.Logout{}
}

// OfSession returns the logout that ends the login that s has at key.
func OfSession(key proto.Key, s *proto.Session) proto.Logout {
	var buffer [2 * proto.MaxKeyBytes]byte
	text := append(key.AppendPrefix(buffer[:0]), key.ID...)
	sum := sha256.Sum256(binary.BigEndian.AppendUint64(text, s.Nonce))
	return proto.Logout{Key: key, Login: binary.BigEndian.Uint64(sum[:])}
}

// Add remembers a logout. Logouts may be added repeatedly, and in any order.
func (j *Journal) Add(logout proto.Logout) {
	logout.Key.ID = strings.Clone(logout.Key.ID) // it may be part of a large request
	added := j.now().UnixMilli()
	j.mu.Lock()
	defer j.mu.Unlock()
	j.add(logout, j.age, added)
}

// add appends an entry, unless the journal has its logout.
func (j *Journal) add(logout proto.Logout, age time.Duration, added int64) {
	switch logout.Key.Kind {
	case proto.KindEpoch:
		if logout.At > j.Epoch(logout.Key.Tenant) {
			j.epochs.Store(logout.Key.Tenant, entry{logout, age, added})
			j.hasEpochs.Store(true)
		}
		return
	case proto.KindSession:
		if _, known := j.sessions[logout.Login]; known {
			return
		}
		j.sessions[logout.Login] = struct{}{}
	case proto.KindUser:
		if !j.addRevocation(&logout) {
			return
		}
	default:
		return
	}
	j.entries = append(j.entries, entry{logout, age, added})
	if len(j.entries) > j.limit {
		j.dropOldest(true)
	}
}

// addRevocation merges logout with its application's earlier revocation of the user. It reports whether that is news.
func (j *Journal) addRevocation(logout *proto.Logout) bool {
	known := j.users[logout.Key]
	i := slices.IndexFunc(known, func(l proto.Logout) bool { return l.Application == logout.Application })
	if i < 0 {
		j.users[logout.Key] = append(known, *logout)
		return true
	}
	logout.Login = max(logout.Login, known[i].Login)
	logout.At = max(logout.At, known[i].At)
	isNew := *logout != known[i]
	known[i] = *logout
	return isNew
}

// dropOldest forgets the first entry. full means that it has not expired.
func (j *Journal) dropOldest(full bool) {
	oldest := j.entries[0]
	j.entries[0] = entry{}
	j.entries = j.entries[1:]
	j.coverage = Coverage{Since: time.UnixMilli(oldest.added), Full: full}
	if oldest.Key.Kind == proto.KindSession {
		delete(j.sessions, oldest.Login)
		return
	}
	others := slices.DeleteFunc(j.users[oldest.Key], func(l proto.Logout) bool { return l == oldest.Logout })
	j.users[oldest.Key] = others
	if len(others) == 0 {
		delete(j.users, oldest.Key)
	}
}

// Advance lets the logouts age. Call it about every second in which the store is found to have lost nothing.
func (j *Journal) Advance() {
	now := j.now()
	j.mu.Lock()
	defer j.mu.Unlock()
	j.age += min(max(now.Sub(j.advanced), 0), maxStep)
	j.advanced = now
	for len(j.entries) > 0 && j.age-j.entries[0].age > Span {
		j.dropOldest(false)
		if len(j.entries) == 0 {
			j.release()
		}
	}
	remain := false
	for tenant, epoch := range j.epochs.Range {
		if j.age-epoch.(entry).age > Span {
			j.epochs.Delete(tenant)
		} else {
			remain = true
		}
	}
	j.hasEpochs.Store(remain)
}

// Ends reports whether a live session has been logged out, by itself or by a revocation of its user.
func (j *Journal) Ends(key proto.Key, s *proto.Session) bool {
	j.mu.RLock()
	defer j.mu.RUnlock()
	if s.End != nil || len(j.entries) == 0 {
		return false
	}
	if _, ended := j.sessions[OfSession(key, s).Login]; ended {
		return true
	}
	if s.User == "" {
		return false
	}
	return slices.ContainsFunc(j.users[proto.NewKey(key.Tenant, proto.KindUser, s.User)], func(l proto.Logout) bool {
		// After a rollback, Ann logs in again under the revoked epoch. Only its time tells that login apart.
		return s.UserEpoch <= l.Login && Reaches(l, s.Application.String(), s.LoggedIn())
	})
}

// Reaches reports whether a user's revocation applies to a login, by its application and time.
func Reaches(revocation proto.Logout, application string, loggedIn time.Time) bool {
	spared := revocation.Application != "" && application != "" && revocation.Application != application
	return !spared && proto.VersionAt(loggedIn) <= revocation.At
}

// Epoch returns the epoch of a tenant's last logout of everyone, or zero if the journal has none.
func (j *Journal) Epoch(tenant string) proto.Version {
	if !j.hasEpochs.Load() {
		return 0
	}
	if epoch, ok := j.epochs.Load(tenant); ok {
		return epoch.(entry).At
	}
	return 0
}

// All returns the logouts: first those of tenants, and then the others, newest first.
func (j *Journal) All() []proto.Logout {
	j.mu.RLock()
	defer j.mu.RUnlock()
	all := make([]proto.Logout, 0, len(j.entries))
	for _, epoch := range j.epochs.Range {
		all = append(all, epoch.(entry).Logout)
	}
	for _, e := range slices.Backward(j.entries) {
		all = append(all, e.Logout)
	}
	return all
}

// Coverage returns how far back the journal reaches.
func (j *Journal) Coverage() Coverage {
	j.mu.RLock()
	defer j.mu.RUnlock()
	return j.coverage
}
