package cbnode

import (
	"sync"
	"time"

	"github.com/couchbase/gocbcore/v10/memd"
)

const (
	// maxValueBytes is the largest value that Couchbase accepts.
	maxValueBytes = 20 << 20
	// maxKeyBytes is the maximum key length in the default collection. Other collections are limited to
	// maxKeyBytesNamed, because the collection ID can take four more bytes.
	maxKeyBytes      = 250
	maxKeyBytesNamed = 246
	// relativeExpiry is the largest expiry interpreted as a number of seconds. Larger values are Unix timestamps.
	relativeExpiry = 30 * 24 * 60 * 60
	// casOfLocked is the CAS reported for a locked document to clients that do not hold the lock.
	casOfLocked = 1<<64 - 1

	defaultLockSeconds, maxLockSeconds = 15, 30
	// sweepEvery is the number of writes between sweeps of expired documents.
	sweepEvery = 4096
)

// documentKey is a key qualified by its collection.
type documentKey struct {
	collection uint32
	key        string
}

// document is one revision of a document.
type document struct {
	value []byte
	flags uint32
	cas   uint64
	// expiry is a Unix time by the node's clock, or zero for never.
	expiry int64
	// lockedUntil is when the lock expires, or zero if the document was never locked.
	lockedUntil time.Time
	sequence    uint64
}

// documents holds the bucket's contents.
type documents struct {
	now func() time.Time

	// mu guards the fields below.
	mu       sync.Mutex
	byKey    map[documentKey]document
	flushed  map[documentKey]document // the documents before the last flush
	lastCAS  uint64
	sequence uint64
}

func newDocuments(now func() time.Time) *documents {
	return &documents{now: now, byKey: map[documentKey]document{}}
}

// live returns the document unless it has expired. Expiry has one-second resolution. As on the real server, a document
// survives through its last second, so it never expires early.
func (d *documents) live(key documentKey, now time.Time) (document, bool) {
	doc, ok := d.byKey[key]
	if ok && doc.expiry != 0 && doc.expiry < now.Unix() {
		delete(d.byKey, key)
		return document{}, false
	}
	return doc, ok
}

// locked reports whether another client holds the document's lock. Only the holder knows the current CAS, so a request
// with any other cas comes from another client.
func (doc document) locked(now time.Time, cas uint64) bool {
	return now.Before(doc.lockedUntil) && cas != doc.cas
}

// nextCAS returns a monotonically increasing CAS. As on the real server, it resembles a timestamp in nanoseconds.
func (d *documents) nextCAS(now time.Time) uint64 {
	d.lastCAS = max(d.lastCAS+1, uint64(max(now.UnixNano(), 1)))
	return d.lastCAS
}

// expiryDate converts a request's expiry to the node's clock. Clients compute timestamps from the system clock, but a
// test may have shifted the node's.
func (d *documents) expiryDate(expiry uint32, now time.Time) int64 {
	switch {
	case expiry == 0:
		return 0
	case expiry <= relativeExpiry:
		return now.Unix() + int64(expiry)
	default:
		return int64(expiry) + d.aheadOfClients(now)
	}
}

// clientDate converts an expiry for a response. It is the inverse of expiryDate.
func (d *documents) clientDate(expiry int64) uint32 {
	if expiry == 0 {
		return 0
	}
	return uint32(expiry - d.aheadOfClients(d.now()))
}

// aheadOfClients returns the offset of the node's clock from the system clock, in seconds.
func (d *documents) aheadOfClients(now time.Time) int64 {
	return int64(time.Until(now).Round(time.Second) / time.Second)
}

// get returns the document. If the document is locked, its CAS is casOfLocked.
func (d *documents) get(key documentKey) (document, memd.StatusCode) {
	d.mu.Lock()
	defer d.mu.Unlock()
	now := d.now()
	doc, ok := d.live(key, now)
	if !ok {
		return document{}, memd.StatusKeyNotFound
	}
	if doc.locked(now, 0) {
		doc.cas = casOfLocked
	}
	return doc, memd.StatusSuccess
}

// storing is a request to store a document.
type storing struct {
	command        memd.CmdCode
	cas            uint64
	value          []byte
	flags          uint32
	expiry         uint32
	preserveExpiry bool
}

// store runs SET, ADD and REPLACE.
func (d *documents) store(key documentKey, s storing) (document, memd.StatusCode) {
	d.mu.Lock()
	defer d.mu.Unlock()
	now := d.now()
	old, exists := d.live(key, now)
	switch {
	case s.command == memd.CmdAdd && s.cas != 0:
		return document{}, memd.StatusInvalidArgs
	case s.command == memd.CmdAdd && exists:
		return document{}, memd.StatusKeyExists
	case !exists && (s.cas != 0 || s.command == memd.CmdReplace):
		return document{}, memd.StatusKeyNotFound
	case exists && old.locked(now, s.cas):
		return document{}, memd.StatusLocked
	case exists && s.cas != 0 && s.cas != old.cas:
		return document{}, memd.StatusKeyExists
	}
	doc := document{value: s.value, flags: s.flags, expiry: d.expiryDate(s.expiry, now)}
	if exists && s.preserveExpiry {
		doc.expiry = old.expiry
	}
	return d.put(key, doc, now), memd.StatusSuccess
}

// put stores a new revision.
func (d *documents) put(key documentKey, doc document, now time.Time) document {
	d.sequence++
	doc.cas, doc.sequence = d.nextCAS(now), d.sequence
	d.byKey[key] = doc
	if d.sequence%sweepEvery == 0 {
		for each := range d.byKey {
			d.live(each, now)
		}
	}
	return doc
}

// remove runs DELETE.
func (d *documents) remove(key documentKey, cas uint64) (document, memd.StatusCode) {
	d.mu.Lock()
	defer d.mu.Unlock()
	now := d.now()
	old, exists := d.live(key, now)
	switch {
	case !exists:
		return document{}, memd.StatusKeyNotFound
	case old.locked(now, cas):
		return document{}, memd.StatusLocked
	case cas != 0 && cas != old.cas:
		return document{}, memd.StatusKeyExists
	}
	delete(d.byKey, key)
	d.sequence++
	return document{cas: d.nextCAS(now), sequence: d.sequence}, memd.StatusSuccess
}

// touch runs TOUCH and GAT: it sets a new expiry, which also changes the CAS.
func (d *documents) touch(key documentKey, expiry uint32) (document, memd.StatusCode) {
	d.mu.Lock()
	defer d.mu.Unlock()
	now := d.now()
	doc, exists := d.live(key, now)
	switch {
	case !exists:
		return document{}, memd.StatusKeyNotFound
	case doc.locked(now, 0):
		return document{}, memd.StatusLocked
	}
	doc.expiry = d.expiryDate(expiry, now)
	return d.put(key, doc, now), memd.StatusSuccess
}

// lock runs GETL. Until the lock expires, only a client that knows the returned CAS may write.
func (d *documents) lock(key documentKey, seconds uint32) (document, memd.StatusCode) {
	d.mu.Lock()
	defer d.mu.Unlock()
	now := d.now()
	doc, exists := d.live(key, now)
	switch {
	case !exists:
		return document{}, memd.StatusKeyNotFound
	case doc.locked(now, 0):
		return document{}, memd.StatusLocked
	}
	if seconds == 0 || seconds > maxLockSeconds {
		seconds = defaultLockSeconds
	}
	doc.lockedUntil = now.Add(time.Duration(seconds) * time.Second)
	return d.put(key, doc, now), memd.StatusSuccess
}

// unlock runs UNL.
func (d *documents) unlock(key documentKey, cas uint64) memd.StatusCode {
	d.mu.Lock()
	defer d.mu.Unlock()
	now := d.now()
	doc, exists := d.live(key, now)
	switch {
	case !exists:
		return memd.StatusKeyNotFound
	case !now.Before(doc.lockedUntil):
		return memd.StatusNotLocked
	case cas != doc.cas:
		return memd.StatusLocked
	}
	doc.lockedUntil = time.Time{}
	d.byKey[key] = doc
	return memd.StatusSuccess
}

// drop removes all documents of a collection.
func (d *documents) drop(collection uint32) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for key := range d.byKey {
		if key.collection == collection {
			delete(d.byKey, key)
		}
	}
}

// count returns the number of documents that have not expired.
func (d *documents) count() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	now, count := d.now(), 0
	for key := range d.byKey {
		if _, ok := d.live(key, now); ok {
			count++
		}
	}
	return count
}
