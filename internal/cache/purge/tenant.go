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

	announced map[string]announced // stamps from news that were not found in the store yet; the key is the scope
	latest    uint64               // the highest epoch, from the store or from news
	received  uint64               // how many stamps have come from news so far
	blind     uint64               // the value of news when stamps from news were last dropped; only a later read finds them
	urged     uint64               // epoch+1 at the time when behind last returned true; it prevents a second true for the same epoch

	queue *batch.Queue[*request] // purges that wait to be written

	last *record.Entry[proto.PurgeRecord] // the record that this node wrote last; used only by the goroutine that works on the queue
}

// announced is a stamp from news.
type announced struct {
	epoch    uint64
	received uint64 // the value of tenant.news after this stamp
}

// read is a read of the tenant's record.
type read struct {
	singleflight.Call
	received uint64 // the value of tenant.news when the read began
}

// changed ends the current view, and begins the next one. The caller holds the lock.
func (t *tenant) changed() {
	t.view.Swap(&View{latest: t.latest, looked: t.looked}).ended.Store(true)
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
	return t.epoch, len(t.announced) > 0
}

func (t *tenant) alive(epoch uint64, scopes []string) bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if epoch < t.floor {
		return false
	}
	for _, scope := range scopes {
		if epoch < t.scopes[scope] || epoch < t.announced[scope].epoch {
			return false
		}
	}
	return true
}

// apply adds a stamp from news, and reports whether the stamp is new. It does not add a stamp for the whole tenant. Instead, the
// next use reads the store, so that one false message cannot invalidate the whole cache. The next use also reads the store if
// there are too many stamps to remember.
func (t *tenant) apply(maxGenerations int, generation proto.Purge) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if generation.Epoch <= t.epoch || generation.Epoch <= t.announced[generation.Scope].epoch {
		return false
	}
	defer t.changed()
	t.received++
	t.reads.Forget(struct{}{})
	if generation.Scope == whole || len(t.announced) >= maxGenerations {
		t.blind, t.looked = t.received, time.Time{} // the next read finds the stamps in the store
		return true
	}
	if t.announced == nil {
		t.announced = map[string]announced{}
	}
	t.announced[generation.Scope] = announced{generation.Epoch, t.received}
	t.latest = max(t.latest, generation.Epoch)
	return true
}

// forgetRead makes the next use read the store. Reads in flight do not count.
func (t *tenant) forgetRead() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.received++
	t.reads.Forget(struct{}{})
	t.blind, t.looked = t.received, time.Time{}
	t.changed()
}

// behind reports whether this node should read the store now. This is so if news has brought at least many stamps that were not
// found in the store yet. behind returns true only once for each epoch of the store, so false stamps cannot cause many reads.
func (t *tenant) behind(many int) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.announced) < many || t.urged > t.epoch {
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
func (t *tenant) merge(record proto.PurgeRecord, received uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.mergeLocked(record, received)
	t.changed()
}

func (t *tenant) mergeLocked(record proto.PurgeRecord, received uint64) {
	for scope, epoch := range t.scopes {
		if epoch <= record.Epoch {
			delete(t.scopes, scope)
		}
	}
	for _, s := range record.Generations {
		t.scopes[s.Scope] = max(t.scopes[s.Scope], s.Epoch)
	}
	t.epoch = max(t.epoch, record.Epoch)
	t.latest = t.epoch
	for scope, generation := range t.announced {
		if generation.epoch <= record.Epoch || generation.received <= received {
			delete(t.announced, scope)
		} else {
			t.latest = max(t.latest, generation.epoch)
		}
	}
	t.raiseFloor(record.Floor)
}

// read applies a record from the store. l is the read that has found this record.
func (t *tenant) read(record proto.PurgeRecord, l *read) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.mergeLocked(record, l.received)
	if l.received >= t.blind && l.Began().After(t.looked) {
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
	return t.reads.Join(struct{}{}, cutoff, func() *read { return &read{singleflight.Begin(now), t.received} })
}
