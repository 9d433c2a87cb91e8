package purge

import (
	"sync"
	"sync/atomic"
	"time"

	"klatch/internal/record"
	"klatch/internal/sys/batch"
	"klatch/internal/sys/singleflight"
	"klatch/proto"
)

// whole is the scope that stands for all objects of a tenant.
const whole = ""

// tenant has the stamps of one tenant that this node knows.
//
// Generations from the store and stamps from news are kept apart, because news may be false. A false stamp from news invalidates
// objects, which costs only a fetch. But new objects and new stamps never use an epoch from news. If this epoch were false and
// too high, later purges would not invalidate these objects.
type tenant struct {
	name string
	view atomic.Pointer[View] // replaced under mu after each change of the stamps
	// reads holds the read of the record that is in flight, unless a purge has overtaken it.
	reads singleflight.Group[struct{}, *read]

	mu     sync.RWMutex      // guards all below
	epoch  uint64            // the highest epoch that the store had
	floor  uint64            // objects with a lower epoch are invalid
	scopes map[string]uint64 // stamps from the store: the epoch of each scope, if it is above the floor
	looked time.Time         // when the last successful read began

	told  map[string]told // stamps from news that were not found in the store yet; the key is the scope
	heard uint64          // the highest epoch, from the store or from news
	news  uint64          // how many stamps have come from news so far
	blind uint64          // the value of news when stamps from news were last dropped; only a later read finds them
	urged uint64          // epoch+1 at the time when behind last returned true; it prevents a second true for the same epoch

	queue *batch.Queue[*raise] // purges that wait to be written

	last *record.Entry[proto.PurgeRecord] // the record that this node wrote last; used only by the goroutine that works on the queue
}

// told is a stamp from news.
type told struct {
	epoch uint64
	news  uint64 // the value of tenant.news after this stamp
}

// read is a read of the tenant's record.
type read struct {
	singleflight.Call
	news uint64 // the value of tenant.news when the read began
}

// changed ends the current view, and begins the next one. The caller holds the lock.
func (t *tenant) changed() {
	t.view.Swap(&View{heard: t.heard, looked: t.looked}).ended.Store(true)
}

// known returns the highest epoch that the store had.
func (t *tenant) known() uint64 {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.epoch
}

// state returns the highest epoch from the store. unsure is true if stamps have come as news that this node has not found in the store
// yet. The store may then have a higher epoch, so the caller must read the store before it uses epoch.
func (t *tenant) state() (epoch uint64, unsure bool) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.epoch, len(t.told) > 0
}

func (t *tenant) alive(epoch uint64, scopes []string) bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if epoch < t.floor {
		return false
	}
	for _, scope := range scopes {
		if epoch < t.scopes[scope] || epoch < t.told[scope].epoch {
			return false
		}
	}
	return true
}

// apply adds a stamp from news, and reports whether the stamp is new. It does not add a stamp for the whole tenant. Instead, the
// next use reads the store, so that one false message cannot invalidate the whole cache. The next use also reads the store if
// there are too many stamps to remember.
func (t *tenant) apply(maxStamps int, stamp proto.Purge) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if stamp.Epoch <= t.epoch || stamp.Epoch <= t.told[stamp.Scope].epoch {
		return false
	}
	defer t.changed()
	t.news++
	t.reads.Forget(struct{}{})
	if stamp.Scope == whole || len(t.told) >= maxStamps {
		t.blind, t.looked = t.news, time.Time{} // the next read finds the stamps in the store
		return true
	}
	if t.told == nil {
		t.told = map[string]told{}
	}
	t.told[stamp.Scope] = told{stamp.Epoch, t.news}
	t.heard = max(t.heard, stamp.Epoch)
	return true
}

// forgetRead makes the next use read the store. Reads in flight do not count.
func (t *tenant) forgetRead() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.news++
	t.reads.Forget(struct{}{})
	t.blind, t.looked = t.news, time.Time{}
	t.changed()
}

// behind reports whether this node should read the store now. This is so if news has brought at least many stamps that were not
// found in the store yet. behind returns true only once for each epoch of the store, so false stamps cannot cause many reads.
func (t *tenant) behind(many int) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.told) < many || t.urged > t.epoch {
		return false
	}
	t.urged = t.epoch + 1
	return true
}

func (t *tenant) below(floor uint64) bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.floor < floor
}

func (t *tenant) raiseFloor(floor uint64) {
	t.floor = max(t.floor, floor)
	for scope, epoch := range t.scopes {
		if epoch <= t.floor {
			delete(t.scopes, scope)
		}
	}
}

// merge applies a record from the store. news is the value of tenant.news when the read began. Stamps from earlier news are
// forgotten: they are in the record now, or they were false. A known stamp that is not in the record is forgotten too: no object
// is old enough to need it.
func (t *tenant) merge(record proto.PurgeRecord, news uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.mergeLocked(record, news)
	t.changed()
}

func (t *tenant) mergeLocked(record proto.PurgeRecord, news uint64) {
	for scope, epoch := range t.scopes {
		if epoch <= record.Epoch {
			delete(t.scopes, scope)
		}
	}
	for _, s := range record.Generations {
		t.scopes[s.Scope] = max(t.scopes[s.Scope], s.Epoch)
	}
	t.epoch = max(t.epoch, record.Epoch)
	t.heard = t.epoch
	for scope, stamp := range t.told {
		if stamp.epoch <= record.Epoch || stamp.news <= news {
			delete(t.told, scope)
		} else {
			t.heard = max(t.heard, stamp.epoch)
		}
	}
	t.raiseFloor(record.Floor)
}

// read applies a record from the store. l is the read that has found this record.
func (t *tenant) read(record proto.PurgeRecord, l *read) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.mergeLocked(record, l.news)
	if l.news >= t.blind && l.Began().After(t.looked) {
		t.looked = l.Began()
	}
	t.changed()
}

// joinRead joins the read in flight if it began recently and after the staleness barrier, which may be nil.
func (t *tenant) joinRead(barrier *time.Time, now time.Time) (r *read, leader bool) {
	cutoff := singleflight.Cutoff{MaxAge: joinWithin, Now: now}
	if barrier != nil {
		cutoff.After = *barrier
	}
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.reads.Join(struct{}{}, cutoff, func() *read { return &read{singleflight.Begin(now), t.news} })
}
