package node_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"

	"klatch/internal/document"
	"klatch/internal/node"
	"klatch/internal/record"
	"klatch/internal/sessiondb/locks"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/tenant"
	"klatch/internal/testkit/netsim"
	"klatch/proto"
	"klatch/store"
)

// forged marks forged data. It is long enough not to occur in a random session ID by chance.
const forged = "fabricated"

// liar generates random notifications that no correct node would send, about both existing and nonexistent records.
type liar struct {
	*rand.Rand
	keys         []proto.Key
	names        []string // tenant, space and node names, both real and made up
	incarnations []uint64
}

func (l liar) item() proto.Notification {
	items := proto.Notifications()
	item := reflect.New(reflect.TypeOf(items[l.IntN(len(items))])).Elem()
	for i := range item.NumField() {
		item.Field(i).Set(l.value(item.Field(i).Type()))
	}
	return item.Interface().(proto.Notification)
}

func (l liar) value(of reflect.Type) reflect.Value {
	var value any
	switch reflect.Zero(of).Interface().(type) {
	case proto.Key:
		value = l.keys[l.IntN(len(l.keys))]
	case string:
		value = l.names[l.IntN(len(l.names))]
	case []string:
		value = []string{l.names[l.IntN(len(l.names))], "/" + forged}
	case bool:
		value = l.IntN(2) == 0
	case time.Time:
		value = []time.Time{time.UnixMilli(0), time.Now(), time.Now().Add(100 * 365 * 24 * time.Hour)}[l.IntN(3)]
	case proto.Version:
		value = []proto.Version{
			0, 1, proto.VersionAt(time.Now()), proto.VersionAt(time.Now()) + 5, proto.MaxVersion,
		}[l.IntN(5)]
	case proto.Cause:
		value = proto.Cause(l.IntN(7))
	case uint64:
		value = append([]uint64{
			0, 1, 2, 3, 1000, math.MaxInt64, math.MaxUint64 - 1, math.MaxUint64,
		}, l.incarnations...)[l.IntN(8+len(l.incarnations))]
	default:
		panic(fmt.Sprintf("cannot forge a %v", of))
	}
	return reflect.ValueOf(value)
}

// After one node receives forged notifications, all nodes must still serve what is in the store, and none of the forged
// data may be persisted.
func TestGossipInformsAndStoreDecides(t *testing.T) {
	t.Parallel()
	for seed := range uint64(3) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			inRig(t, 2, func(r *rig) { lieToNodes(r, seed) })
		})
	}
}

func lieToNodes(r *rig, seed uint64) {
	ctx, t := context.Background(), r.t
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	victim, other := r.nodes[0].running(), r.nodes[1].running()
	made, err := victim.tenants.Put(ctx, tenant.Condition{}, tenant.Draft{
		Name: "shop", Hosts: []string{"shop.example"},
	})
	check(err)
	free, held := r.nodes[0].create("free"), r.nodes[0].create("held")
	lease, err := other.sessions.Acquire(ctx, held, locks.Options{})
	check(err)
	_, _, err = victim.documents.Put(ctx, "doc", document.Draft{Body: []byte("true")}, document.Condition{})
	check(err)
	receipt, err := other.purges.Purge(ctx, "shop", "tag:red")
	check(err)
	_, err = victim.purges.Current(ctx, "shop")
	check(err)

	l := liar{
		Rand: rand.New(rand.NewPCG(seed, 0)),
		keys: []proto.Key{
			{}, proto.NewKey("default", proto.KindSession, free), proto.NewKey("default", proto.KindSession, held),
			proto.NewKey("default", proto.KindDocument, "doc"),
			proto.PurgesKey("shop"), proto.TenantLogKey("default"), proto.NodeKey("default", "n1"),
			proto.NewKey(forged, proto.KindSession, free),
			proto.NewKey("default", proto.KindUser, forged), proto.NewKey("default", proto.KindPage, "/"+forged),
		},
		names: []string{
			"", "default", "shop", made[0].Space(), "n1", "n2", "tag:red", forged, strings.Repeat(forged, 30),
		},
		incarnations: []uint64{victim.incarnation, other.incarnation},
	}
	mad := proto.Sender{Node: forged, Incarnation: 666}
	for range 20_000 {
		victim.Receive(mad, l.item())
		if l.IntN(1000) == 0 {
			time.Sleep(time.Duration(l.Int64N(int64(100 * time.Millisecond))))
		}
	}

	for range 2 { // once now, and once after the purges and tenants have been read again
		for _, n := range r.nodes {
			e := n.running()
			if value := n.read(free, record.Session); value != "free" {
				t.Errorf("%s: the session has %q", n.name, value)
			}
			if doc, err := e.documents.Get(ctx, "doc", document.ReadOptions{}); err != nil ||
				string(doc.Body) != "true" {
				t.Errorf("%s: document %+v, error %v", n.name, doc, err)
			}
			if site, err := e.tenants.ByHost("shop.example"); err != nil || site.Name != "shop" {
				t.Errorf("%s: the tenant has gone; error %v", n.name, err)
			}
			if epoch, err := e.purges.Current(ctx, "shop"); err != nil || epoch != receipt.Epoch {
				t.Errorf("%s: epoch %d, error %v, want %d", n.name, epoch, err, receipt.Epoch)
			}
			if _, err := e.sessions.Acquire(ctx, held, locks.Options{Wait: -1}); !errors.Is(err,
				rules.ErrLocked) {
				t.Errorf("%s: Acquire(held lease) = %v, want ErrLocked", n.name, err)
			}
		}
		time.Sleep(61 * time.Second)
	}
	check(lease.Release(ctx))
	next, err := victim.purges.Purge(ctx, "shop", "tag:red")
	check(err)
	if next.Epoch != receipt.Epoch+1 || other.purges.Alive("shop", receipt.Epoch, "tag:red") {
		t.Errorf("the next purge has epoch %d, or kills nothing", next.Epoch)
	}
	for _, name := range l.names {
		for _, kind := range []proto.Kind{
			proto.KindSession, proto.KindUser, proto.KindDocument, 'k', proto.KindPurges, proto.KindTenant,
			proto.KindNode, proto.KindPage,
		} {
			if name == "" {
				continue
			}
			prefix := proto.Key{Tenant: name, Kind: kind}
			check(store.List(ctx, r.store, prefix, func(key proto.Key, rec store.Record) error {
				if strings.Contains(key.Wire(), forged) || strings.Contains(string(rec.Value), forged) {
					t.Errorf("the store contains forged data: %s", key.Wire())
				}
				return nil
			}))
		}
	}
}

// A rogue member claims that a lock holder has left the cluster. The holder must keep its lock.
func TestForgedLeaveReleasesNoLock(t *testing.T) {
	t.Parallel()
	inRig(t, 2, func(r *rig) {
		holder, victim := r.nodes[0], r.nodes[1]
		id := holder.create("x")
		lease, err := holder.running().sessions.Acquire(context.Background(), id, locks.Options{})
		if err != nil {
			t.Fatal(err)
		}
		send := r.joinMad(victim)
		farewell := proto.EncodeMessage(proto.Leave{
			Sender: proto.Sender{Node: holder.name, Incarnation: holder.running().incarnation}, Last: 1 << 40,
		})
		for range 20 {
			if err := send(farewell); err != nil {
				t.Fatal(err)
			}
			time.Sleep(10 * time.Millisecond)
			if _, err := victim.running().sessions.Acquire(context.Background(), id,
				locks.Options{Wait: -1}); !errors.Is(err, rules.ErrLocked) {
				t.Fatalf("Acquire(held lock) = %v, want ErrLocked", err)
			}
		}
		if err := lease.Release(context.Background()); err != nil {
			t.Error(err)
		}
	})
}

// joinMad adds a rogue member that has the cluster's keys but is not a klatch node. It returns a function that sends
// raw messages to the given node.
func (r *rig) joinMad(to *machine) (send func(message []byte) error) {
	r.t.Helper()
	transport, err := r.network.Transport(netsim.Addr(99))
	if err != nil {
		r.t.Fatal(err)
	}
	conf := memberlist.DefaultLANConfig()
	conf.Name, conf.Label = "mad.1", node.ValidConfig().Cluster
	conf.SecretKey, conf.Transport = simSecret.GossipKey(), transport
	conf.DelegateProtocolMin, conf.DelegateProtocolMax, conf.DelegateProtocolVersion = 4, 4, 4
	conf.LogOutput, conf.EnableCompression = io.Discard, false
	mad, err := memberlist.Create(conf)
	if err != nil {
		r.t.Fatal(err)
	}
	r.t.Cleanup(func() { _ = mad.Shutdown() }) // before the network closes
	if _, err := mad.Join([]string{to.addr.String()}); err != nil {
		r.t.Fatal(err)
	}
	for _, n := range mad.Members() {
		if strings.HasPrefix(n.Name, to.name+".") {
			return func(message []byte) error { return mad.SendReliable(n, message) }
		}
	}
	r.t.Fatalf("%s is not a member", to.name)
	return nil
}
