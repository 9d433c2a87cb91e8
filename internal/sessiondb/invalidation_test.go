package sessiondb

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"klatch/internal/record"
	"klatch/internal/sessiondb/locks"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store"
)

// rogue is a node that sends forged notifications. It serves no requests and writes nothing.
var rogue = proto.Sender{Node: "rogue", Incarnation: 666}

// forgeries returns forged notifications of every kind for a record.
func forgeries(key proto.Key) (items []proto.Notification) {
	for _, version := range []proto.Version{0, 1, proto.MaxVersion} {
		items = append(items,
			proto.Invalidate{Key: key, Version: version}, proto.Invalidate{Key: key, Version: version, Dead: true},
			proto.Event{Key: key, Cause: proto.Changed, Version: version, Previous: version},
			proto.LeaseFreed{Key: key, Version: version, NextHolder: 1, Awaited: true},
			proto.LeaseFreed{Key: key, Version: version, NextHolder: rogue.Incarnation},
		)
	}
	return append(items, proto.Touched{Key: key, Version: proto.MaxVersion},
		proto.Event{Key: key, Cause: proto.Destroyed},
		proto.Event{Key: key, Cause: proto.Expired})
}

func (n *nodes) forge(key proto.Key) {
	for _, item := range forgeries(key) {
		for _, m := range n.all {
			m.Records.Apply(rogue, item)
		}
	}
}

func TestApplyForgedMessagesOnlyCostReads(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		created := n.create(0, map[string]string{"x": "1"})
		key := n.all[0].Key(created.ID())
		puts := n.store.Succeeded(fake.Put)
		for _, about := range []proto.Key{
			key, {},
			proto.NewKey("another", proto.KindSession, created.ID()),
			proto.NewKey(proto.DefaultTenant, proto.KindUser, "ann"),
			proto.NewKey(proto.DefaultTenant, proto.KindPurges, "stamps"),
		} {
			n.forge(about)
			for node := range n.all {
				n.expectContent(n.load(node, created.ID()), map[string]string{"x": "1"})
			}
		}
		if wrote := n.store.Succeeded(fake.Put) - puts; wrote != 0 {
			t.Errorf("forged notifications caused %d writes, want none", wrote)
		}
		s := n.load(1, created.ID())
		s.Set("x", Bytes([]byte("2")))
		if err := n.all[1].Commit(t.Context(), s, Request{}); err != nil {
			t.Fatal(err)
		}
		if s.Version() > proto.VersionAt(time.Now().Add(2*time.Second)) {
			t.Errorf("the next change has the time %v in its version, want about now", s.Version().Time())
		}
	})
}

// A peer falsely claims to have written access times. The session must not expire while it is in use.
func TestTouchIgnoresForgedMessages(t *testing.T) {
	onVirtualTime(t, func(o *Options) { o.Idle = 10 * time.Minute }, func(t *testing.T, n *nodes) {
		id := n.create(0, map[string]string{"x": "1"}).ID()
		for range 60 {
			time.Sleep(time.Minute)
			n.forge(n.all[0].Key(id))
			n.load(1, id)
			n.all[1].Records.Apply(rogue, proto.Touched{Key: n.all[0].Key(id), Version: proto.MaxVersion})
		}
		if _, err := n.all[2].Load(t.Context(), id, LoadOptions{Level: record.Latest}); err != nil {
			t.Error(err)
		}
	})
}

// A forged notification must not free a held lease: nodes acquire it only if it is free in the store.
func TestApplyForgedMessageFreesNoLease(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		id := n.create(0, map[string]string{"x": "1"}).ID()
		key := n.all[0].Key(id)
		held := n.acquire(0, id)
		for range 10 {
			n.forge(key)
			_, err := n.all[1].Acquire(t.Context(), id, locks.Options{Wait: -1})
			if !errors.Is(err, rules.ErrLocked) {
				t.Fatalf("error %v, want ErrLocked", err)
			}
			time.Sleep(time.Second)
		}
		if err := n.commit(held, "x", "2"); err != nil {
			t.Error(err)
		}
	})
}

func TestLeasePassesOnlyToRequester(t *testing.T) {
	onVirtualTime(t, func(o *Options) { o.Sticky = true }, func(t *testing.T, n *nodes) {
		id := n.create(0, map[string]string{"x": "1"}).ID()
		n.release(n.acquire(0, id)) // the node keeps the lease
		for i := range 100 {
			n.all[0].Records.Apply(rogue,
				proto.Waiting{Key: proto.NewKey(fmt.Sprint("t", i), proto.KindSession, id), Holder: "n1"})
		}
		n.all[0].Records.Apply(rogue, proto.Waiting{Key: n.all[0].Key(id), Holder: "n1"})
		time.Sleep(time.Second)
		stored, err := n.store.Get(t.Context(), n.all[0].Key(id))
		if err != nil {
			t.Fatal(err)
		}
		record, err := proto.DecodeSession(stored.Value)
		if err != nil || record.Lease == nil || record.Lease.Holder != rogue.Node ||
			record.Lease.Writer != rogue.Incarnation {
			t.Errorf("lease = %+v, %v; want it held by the requester", record.Lease, err)
		}
		_, err = n.store.Get(t.Context(), proto.NewKey("t1", proto.KindSession, id))
		if !errors.Is(err, store.ErrNotFound) {
			t.Errorf("Get() of a record that was never created = %v, want ErrNotFound", err)
		}
	})
}
