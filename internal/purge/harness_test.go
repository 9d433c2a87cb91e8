package purge

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"klatch/internal/record"
	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store/memory"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const shop = "shop"

// peers is a set of registers that share a store and publish purges to each other.
type peers struct {
	t         *testing.T
	store     *fake.Store
	registers []*Register
	deaf      atomic.Bool // drop all notifications
	outOfSync atomic.Bool // InSync returns false
}

// line delivers one register's notifications to the others.
type line struct {
	peers *peers
	from  int
}

func (l line) Publish(...proto.Notification) {}

func (l line) Flush() {}

func (l line) Settle(context.Context) error { return nil }

func (l line) Confirm(_ context.Context, items ...proto.Notification) (unconfirmed []string) {
	for i, to := range l.peers.registers {
		switch {
		case i == l.from:
		case l.peers.deaf.Load():
			unconfirmed = append(unconfirmed, fmt.Sprint("n", i))
		default:
			for _, item := range items {
				to.Apply(item)
			}
		}
	}
	return unconfirmed
}

// options are those of a register, and the ones that it takes from its engine.
type options struct {
	Options
	Down                 func() bool
	MaxAge, StaleIfError time.Duration
}

func newPeers(t *testing.T, n int, change ...func(*options)) *peers {
	t.Helper()
	p := &peers{t: t, store: fake.NewStore(memory.New(memory.Options{}))}
	for i := range n {
		p.add(i, change...)
	}
	return p
}

func (p *peers) add(i int, change ...func(*options)) *Register {
	p.t.Helper()
	var opts options
	for _, f := range change {
		f(&opts)
	}
	engine := record.New(record.Options{
		Store: p.store, Publisher: line{p, i}, MaxAge: opts.MaxAge, StaleIfError: opts.StaleIfError, Down: opts.Down,
		InSync: func(time.Time) bool { return !p.outOfSync.Load() },
	})
	p.t.Cleanup(engine.Close)
	r := New(engine, opts.Options)
	p.t.Cleanup(r.Close)
	p.registers = append(p.registers, r)
	return r
}

func (p *peers) current(i int) (epoch uint64) {
	p.t.Helper()
	epoch, err := p.registers[i].Current(p.t.Context(), shop)
	if err != nil {
		p.t.Fatal(err)
	}
	return epoch
}

func (p *peers) request(i int, scopes ...string) Receipt {
	p.t.Helper()
	receipt, err := p.registers[i].Purge(p.t.Context(), shop, scopes...)
	if err != nil {
		p.t.Fatal(err)
	}
	return receipt
}

// alive reports whether node i would serve an object, after bringing the node up to date.
func (p *peers) alive(i int, epoch uint64, scopes ...string) bool {
	p.t.Helper()
	p.current(i)
	return p.registers[i].Alive(shop, epoch, scopes...)
}

func (p *peers) wants(alive bool, epoch uint64, scopes ...string) {
	p.t.Helper()
	for i := range p.registers {
		if got := p.alive(i, epoch, scopes...); got != alive {
			p.t.Errorf("n%d: Alive(%d, %q) = %v, want %v", i, epoch, scopes, got, alive)
		}
	}
}
