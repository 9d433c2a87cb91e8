package document

import (
	"context"
	"errors"
	"flag"
	"math"
	"math/rand/v2"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/anishathalye/porcupine"

	"klatch/cluster"
	"klatch/internal/record"
	"klatch/internal/testkit"
	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store"
	"klatch/store/memory"
)

// readOften reads the document repeatedly at level Latest and returns the number of store reads.
func (n *nodes) readOften(node int, want string) (fromStore int64) {
	n.t.Helper()
	before := n.store.Calls(fake.Get)
	for range 2 * hotReads {
		time.Sleep(time.Millisecond)
		if got, err := n.all[node].Get(n.t.Context(), "a", ReadOptions{Level: record.Latest}); err != nil ||
			string(got.Body) != want {
			n.t.Fatalf("Get() = %+v, %v, want %q", got, err, want)
		}
	}
	return n.store.Calls(fake.Get) - before
}

func TestWriterWaitsOnlyForUnresponsiveReaders(t *testing.T) {
	for cut, want := range map[bool]time.Duration{false: 0, true: revokeTime} {
		onVirtualTime(t, func(t *testing.T, n *nodes) {
			n.put(0, "a", "old")
			n.readOften(1, "old")
			if reads := n.readOften(1, "old"); reads > 0 {
				t.Errorf("got %d store reads under a lease, want 0", reads)
			}
			n.cut.Store(cut)
			began := time.Now()
			if n.put(0, "a", "new"); time.Since(began) != want {
				t.Errorf("partitioned = %v: Put() took %v, want %v", cut, time.Since(began), want)
			}
			n.readOften(1, "new")
		})
	}
}

func TestShortDeadlineWriteSucceedsAfterLeaseExpiry(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, n *nodes) {
		n.put(0, "a", "old")
		n.readOften(1, "old")
		n.cut.Store(true)
		for _, want := range []error{store.ErrUnavailable, nil} {
			ctx, cancel := context.WithTimeout(t.Context(), revokeTime/2)
			if _, _, err := n.all[0].Put(ctx, "a", Draft{}, Condition{}); !errors.Is(err, want) {
				t.Errorf("Put() = %v, want %v", err, want)
			}
			cancel()
			time.Sleep(revokeTime)
		}
	})
}

func TestReadLeasesResumeAfterWriterCrash(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, n *nodes) {
		n.put(0, "a", "old")
		n.readOften(1, "old")
		begun, err := n.all[0].prepare(t.Context(), []Change{{ID: "a", Delete: true}},
			record.Want{Level: record.Latest})
		if err != nil || n.all[0].stopGrants(t.Context(), &begun.writes[0]) != nil {
			t.Fatal("could not mark the record as revoked:", err)
		}
		time.Sleep(abandonedAfter)
		n.readOften(1, "old")
		if reads := n.readOften(1, "old"); reads > 0 {
			t.Errorf("got %d store reads, want 0", reads)
		}
	})
}

var chaosRuns = flag.Int("chaos.runs", 10, "how many seeds TestChaos tries")

// TestChaos checks that reads at level Latest are linearizable. Processes are killed, paused for longer than a lease,
// replaced while still running, and partitioned asymmetrically. Clocks drift, store responses are lost, replicas
// arrive late and repeatedly, and no invalidations are delivered.
func TestChaos(t *testing.T) {
	testkit.Integration(t)
	var operations, fromMemory int
	var replicas uint64
	for seed := range *chaosRuns {
		s := &simulation{random: rand.New(rand.NewPCG(uint64(seed), 0))}
		synctest.Test(t, s.run)
		if !porcupine.CheckOperations(register, s.history) {
			// internal/node/chaos-faults.sh matches this text.
			t.Fatalf("seed %d broke a promise, found by porcupine: the history is not linearizable", seed)
		}
		operations, fromMemory = operations+len(s.history), fromMemory+s.fromMemory
		replicas += s.replicasUsed.Load()
	}
	t.Logf("%d operations, %d of them reads from memory; %d replicas used", operations, fromMemory, replicas)
	if replicas == 0 {
		t.Error("no replica was used")
	}
	if fromMemory < operations/10 {
		t.Error("too few reads were served under a lease for the test to be meaningful")
	}
}

// register models one document. A write's input is its body; a read has no input.
var register = porcupine.Model{
	Init: func() any { return "" },
	Step: func(state, input, output any) (bool, any) {
		if input != nil {
			return true, input
		}
		return output == state, state
	},
}

type simulation struct {
	store     *memory.Store
	end       time.Time
	processes [3]atomic.Pointer[process]
	numbers   atomic.Int64 // source of incarnations, bodies and logical timestamps
	running   sync.WaitGroup

	replicasUsed atomic.Uint64

	mu         sync.Mutex // guards the fields below
	random     *rand.Rand
	history    []porcupine.Operation
	fromMemory int
}

func (s *simulation) draw(n int) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.random.IntN(n)
}

func (s *simulation) sleepUpTo(most time.Duration) { time.Sleep(time.Duration(1 + s.draw(int(most)))) }

func (s *simulation) run(*testing.T) {
	s.store, s.end = memory.New(memory.Options{}), time.Now().Add(10*time.Second)
	defer s.store.Close()
	for node := range s.processes {
		s.start(node)
	}
	for s.sleepUpTo(2 * time.Second); time.Now().Before(s.end); s.sleepUpTo(2 * time.Second) {
		node, until := s.draw(len(s.processes)), time.Now().Add(2*leaseTime).UnixNano()
		switch p := s.processes[node].Load(); s.draw(5) {
		case 0:
			p.killed.Store(true)
			s.start(node)
		case 1:
			s.start(node)
		case 2:
			p.frozen.Store(until)
		case 3:
			p.deaf.Store(until)
		case 4:
			p.mute.Store(until)
		}
	}
	s.running.Wait()
}

// process is one incarnation of a node. It also acts as its manager's store and network.
type process struct {
	store.Store
	sim                *simulation
	manager            *Manager
	started            time.Time
	percent            time.Duration // the speed of its clock
	killed             atomic.Bool
	frozen, deaf, mute atomic.Int64 // end of each fault, in Unix nanoseconds
}

func (s *simulation) start(node int) {
	// Timers cannot drift in virtual time, so the reader's clock includes the writer's drift: 2 × 1%.
	p := &process{Store: s.store, sim: s, started: time.Now(), percent: time.Duration(98 + 2*s.draw(3))}
	var err error
	engine := record.New(record.Options{
		Store: p, Publisher: fake.Publisher{}, Node: strconv.Itoa(node), Writer: uint64(s.numbers.Add(1)),
		Now: func() time.Time { return p.clockAt(time.Now()) }, Replicate: p.replicate,
	})
	engine.RaiseBarrier() // as on first contact with a peer
	p.manager, err = New(Options{Records: engine, Peers: p, Tenant: "t"})
	if err != nil {
		panic(err)
	}
	s.processes[node].Store(p)
	s.running.Go(func() {
		defer engine.Close()
		defer p.manager.Close()
		var writing sync.WaitGroup
		writing.Go(func() { p.repeat(8*time.Second, p.write) })
		p.repeat(8*time.Millisecond, p.read)
		writing.Wait()
		s.replicasUsed.Add(engine.Stats().ReplicasUsed)
	})
}

// clockAt returns what the process's clock shows at a real time.
func (p *process) clockAt(t time.Time) time.Time {
	return p.started.Add(t.Sub(p.started) * p.percent / 100)
}

// replicate delivers a replica to each peer twice: at once, and after up to two leases.
func (p *process) replicate(r proto.Replica, began time.Time) {
	s, realBegan := p.sim, p.started.Add(began.Sub(p.started)*100/p.percent)
	for node := range s.processes {
		for _, most := range []time.Duration{time.Millisecond, 2 * leaseTime} {
			s.running.Go(func() {
				s.sleepUpTo(most)
				if to := s.processes[node].Load(); to != p {
					to.manager.records.ApplyReplica(p.manager.self(), r, to.clockAt(realBegan))
				}
			})
		}
	}
}

// repeat records operations with pauses between them.
func (p *process) repeat(pause time.Duration, do func(*porcupine.Operation) error) {
	s := p.sim
	for p.step(pause) && time.Now().Before(s.end) {
		began, op := time.Now(), porcupine.Operation{Call: s.numbers.Add(1)}
		err := do(&op)
		op.Return = s.numbers.Add(1)
		if errors.Is(err, ErrOutcomeUnknown) {
			op.Return = math.MaxInt64
		} else if err != nil {
			continue
		}
		s.mu.Lock()
		s.history = append(s.history, op)
		if time.Since(began) == 0 {
			s.fromMemory++
		}
		s.mu.Unlock()
	}
}

func (p *process) read(op *porcupine.Operation) error {
	got, err := p.manager.Get(context.Background(), "a", ReadOptions{Level: record.Latest})
	if op.Output = ""; err == nil {
		op.Output = string(got.Body)
	} else if !errors.Is(err, ErrNotFound) {
		return err
	}
	return nil
}

func (p *process) write(op *porcupine.Operation) (err error) {
	ctx, body := context.Background(), strconv.FormatInt(op.Call, 10)
	switch op.Input = body; p.sim.draw(8) {
	case 0:
		op.Input = ""
		_, _, err = p.manager.Delete(ctx, "a", Condition{})
	case 1, 2:
		_, _, err = p.manager.Transact(ctx, []Change{{ID: "b", Draft: draft(body)}, {ID: "a", Draft: draft(body)}})
	default:
		_, _, err = p.manager.Put(ctx, "a", *draft(body), Condition{})
	}
	return err
}

// step sleeps for a random time, and for as long as the process is paused. It reports whether the process is still
// alive.
func (p *process) step(most time.Duration) bool {
	p.sim.sleepUpTo(most)
	time.Sleep(time.Until(time.Unix(0, p.frozen.Load())))
	return !p.killed.Load()
}

// travel simulates network latency. Some messages are slow, which causes reordering.
func (p *process) travel() bool {
	if p.sim.draw(30) == 0 {
		return p.step(30 * time.Millisecond)
	}
	return p.step(time.Millisecond)
}

// useStore runs a store operation over the simulated network. It returns lost if the response is dropped.
func useStore[T any](p *process, lost error, operation func() (T, error)) (none T, err error) {
	if !p.travel() {
		return none, store.ErrUnavailable
	}
	result, err := operation()
	if !p.travel() || p.sim.draw(20) == 0 {
		return none, lost
	}
	return result, err
}

func (p *process) Get(ctx context.Context, key proto.Key) (store.Record, error) {
	return useStore(p, store.ErrUnavailable, func() (store.Record, error) { return p.Store.Get(ctx, key) })
}

func (p *process) Put(ctx context.Context, key proto.Key, value []byte, opts store.PutOptions) (store.CAS, error) {
	return useStore(p, store.ErrAmbiguous, func() (store.CAS, error) { return p.Store.Put(ctx, key, value, opts) })
}

func (p *process) Transact(ctx context.Context, changes []store.Change) ([]store.CAS, error) {
	return useStore(p, store.ErrAmbiguous, func() ([]store.CAS, error) { return p.Store.Transact(ctx, changes) })
}

func (p *process) Invoke(ctx context.Context, node string, method cluster.MethodSpec, body []byte) ([]byte, error) {
	i, _ := strconv.Atoi(node)
	if to := p.sim.processes[i].Load(); p.travel() && p.reaches(to) {
		if reply, err := serveRPC(ctx, to.manager, method, body); p.travel() && to.reaches(p) {
			return reply, err
		}
	}
	<-ctx.Done()
	return nil, ctx.Err()
}

func (p *process) reaches(to *process) bool {
	return max(p.mute.Load(), to.deaf.Load(), to.frozen.Load()) < time.Now().UnixNano()
}
