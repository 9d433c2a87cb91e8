package etcd

import (
	"bytes"
	"context"
	"encoding/binary"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"klatch/internal/sys/batch"
	"klatch/store"
)

// write changes one record, or several in one step. It is a transaction inside the proposal of its batch.
type write struct {
	batch.Request

	changes []change
	now     int64  // the time by which records are live or expired
	bytes   int    // of all values
	pinKey  string // key of the store's ID; empty if the write has no pin
	pinned  []byte // stored form of the ID that the write requires
	op      clientv3.Op
	ops     int // how many operations etcd counts in op

	revision int64 // the CAS of all records that were written; set before Finish, and 0 after an error
}

// change is what a write does with one record.
type change struct {
	verb     store.Verb
	key      string
	value    []byte // stored form, of a Put
	deadline int64  // of value
	index    string // new entry for the sweeper, if a Put needs one
	cas      store.CAS
	// live is set if the revision cas is known to be live.
	live bool
	// must is set if a Delete without a CAS fails when there is no record.
	must bool
	// expired is the revision of an expired record that a Put with the condition store.Absent replaces.
	expired int64
}

// newWrite returns a write of these changes. must says that a Delete without a CAS fails when there is no record.
func (s *Store) newWrite(ctx context.Context, must bool, changes ...store.Change) *write {
	now := s.opts.Now()
	w := &write{changes: make([]change, len(changes)), now: now.UnixMilli()}
	for i, c := range changes {
		to := &w.changes[i]
		*to = change{verb: c.Verb, cas: c.CAS, must: must && c.Verb == store.Delete}
		wire := c.Key.Wire()
		to.key = s.opts.Prefix + records + wire
		before := s.deadlines.of(to.key, c.CAS)
		to.live = before > w.now
		if c.Verb == store.Put {
			to.deadline = deadline(now, c.TTL)
			to.value = encode(c.Value, to.deadline)
			if to.deadline != never && span(to.deadline) != span(before) {
				to.index = s.indexPrefix(to.deadline) + wire
			}
			w.bytes += len(to.value)
		}
	}
	if pin := store.PinOf(ctx); pin != (store.Pin{}) {
		w.pinKey, w.pinned = s.opts.Prefix+records+pin.Key().Wire(), encode([]byte(pin.ID), never)
	}
	w.prepare()
	return w
}

// prepare makes the operation that is sent to etcd.
func (w *write) prepare() {
	conditions := make([]clientv3.Cmp, 0, 2*len(w.changes)+1)
	changes := make([]clientv3.Op, 0, 2*len(w.changes))
	var reads []clientv3.Op // what is there instead, if a condition is not met
	if w.pinKey != "" {
		conditions = append(conditions, clientv3.Compare(clientv3.Value(w.pinKey), "=", string(w.pinned)))
		reads = append(reads, clientv3.OpGet(w.pinKey))
	}
	for i := range w.changes {
		c := &w.changes[i]
		if c.conditional() {
			conditions = c.appendConditions(conditions, w.now)
			reads = append(reads, clientv3.OpGet(c.key))
		}
		switch c.verb {
		case store.Put:
			put := clientv3.OpPut(c.key, "")
			put.WithValueBytes(c.value)
			changes = append(changes, put)
			if c.index != "" {
				changes = append(changes, clientv3.OpPut(c.index, ""))
			}
		case store.Delete:
			changes = append(changes, clientv3.OpDelete(c.key))
		}
	}
	w.op, w.ops = clientv3.OpTxn(conditions, changes, reads), max(len(conditions), len(changes))
}

func (c *change) conditional() bool { return c.cas != store.Any || c.must }

func (c *change) appendConditions(to []clientv3.Cmp, now int64) []clientv3.Cmp {
	switch c.cas {
	case store.Absent:
		return append(to, clientv3.Compare(clientv3.ModRevision(c.key), "=", c.expired))
	case store.Any:
		return append(to, isLive(c.key, now))
	}
	to = append(to, clientv3.Compare(clientv3.ModRevision(c.key), "=", int64(c.cas)))
	if c.live {
		return to
	}
	return append(to, isLive(c.key, now))
}

func isLive(key string, now int64) clientv3.Cmp {
	t := threshold(now)
	return clientv3.Compare(clientv3.Value(key), ">", string(t[:]))
}

// check compares the condition of c with the record found, which is nil if there is none. It returns nil if the condition is met. If
// only an expired record was in the way, check returns errExpired, and the write must be prepared and sent again.
func (c *change) check(found *mvccpb.KeyValue, now int64) error {
	live := live(found, now)
	switch {
	case c.cas == store.Absent && live:
		return store.ErrConflict
	case c.cas == store.Absent:
		revision := int64(0)
		if found != nil {
			revision = found.ModRevision
		}
		if revision != c.expired {
			c.expired = revision
			return errExpired
		}
	case !live:
		return store.ErrNotFound
	case c.cas != store.Any && found.ModRevision != int64(c.cas):
		return store.ErrConflict
	}
	return nil
}

// check compares all conditions with the records found. It returns the error of the first one that is not met. errExpired comes last.
// found gets the key of the record, and its number among those with a condition.
func (w *write) check(found func(n int, key string) *mvccpb.KeyValue) error {
	var result error
	n := 0
	if w.pinKey != "" {
		if id := found(n, w.pinKey); id == nil || !bytes.Equal(id.Value, w.pinned) {
			return store.ErrReplaced
		}
		n++
	}
	for i := range w.changes {
		c := &w.changes[i]
		if !c.conditional() {
			continue
		}
		if err := c.check(found(n, c.key), w.now); err != nil && (result == nil || result == errExpired) {
			result = err
		}
		n++
	}
	return result
}

// cacheDeadlines remembers the deadlines of the records that w has written.
func (s *Store) cacheDeadlines(w *write) {
	for i := range w.changes {
		if c := &w.changes[i]; c.verb == store.Put {
			s.deadlines.add(c.key, store.CAS(w.revision), c.deadline)
		}
	}
}

func (w *write) puts() bool {
	return slices.ContainsFunc(w.changes, func(c change) bool { return c.verb == store.Put })
}

// overtakenBy returns the error of c after another write of its record was applied, or nil if c has to be sent to find out.
func (c *change) overtakenBy(by *write) error {
	i := slices.IndexFunc(by.changes, func(other change) bool { return other.key == c.key })
	switch verb := by.changes[i].verb; {
	case verb == store.Put && c.cas != store.Any && c.cas != store.CAS(by.revision):
		return store.ErrConflict
	case verb == store.Delete && (c.must || c.cas != store.Any && c.cas != store.Absent):
		return store.ErrNotFound
	}
	return nil
}

// indexSpan is the time whose expiring records have one prefix in the index.
const indexSpan = 15 * time.Minute

func span(deadline int64) int64 { return deadline / indexSpan.Milliseconds() }

// indexPrefix returns the beginning of the index entries of all records with about this deadline.
func (s *Store) indexPrefix(deadline int64) string {
	return s.opts.Prefix + index + string(binary.BigEndian.AppendUint32(nil, uint32(span(deadline))))
}
