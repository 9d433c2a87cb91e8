package node_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/anishathalye/porcupine"

	"klatch"
	"klatch/internal/testkit/history"
	"klatch/session"
)

// latestWorkload checks that reads of one document at level Latest are linearizable. Besides the common faults, clocks
// drift, and nodes are paused or replaced while they still run.
func latestWorkload(s *simulation) {
	for _, n := range s.nodes {
		n.drift = 0.02 * float64(s.random.IntN(3)-1)
		n.faults.distance = time.Millisecond
	}
	s.disturbReplicas(s.seed)
	s.begin()
	h := &hotDocument{simulation: s}
	if err := h.put(s.nodes[0].running(), firstBody); err != nil {
		s.t.Fatal(err)
	}
	s.onStart = func(e *process) {
		h.startClient(e, 200*time.Millisecond, h.read)
		h.startClient(e, 2*time.Second, h.write)
	}
	for _, n := range s.nodes {
		s.onStart(n.running())
	}
	s.inject(slices.Concat(commonFaults, []fault{pauseNode, replaceNode})...)
	time.Sleep(11 * time.Second) // a replacement may yield its name two renewals later, and then takes time to stop
	s.heal()

	if !porcupine.CheckOperations(registerModel, h.history) {
		s.t.Error("found by porcupine: the history is not linearizable")
		s.t.Log(h.log.String())
	}
	if len(h.history) < 100 {
		s.t.Errorf("got %d operations, want at least 100", len(h.history))
	}
}

const firstBody = "0"

// registerModel models one document. A write's input is its body, which is empty for a deletion. A read has no input.
var registerModel = porcupine.Model{
	Init: func() any { return firstBody },
	Step: func(state, input, output any) (bool, any) {
		if input != nil {
			return true, input
		}
		return output == state, state
	},
}

// hotDocument records the operations on the document "hot" of the shop.
type hotDocument struct {
	simulation *simulation
	ticks      atomic.Int64 // a logical clock, which orders the events of one instant

	mu      sync.Mutex // guards the fields below
	history []porcupine.Operation
	log     strings.Builder // includes the operations that have failed
}

// startClient repeats an operation on one incarnation for as long as that runs.
func (h *hotDocument) startClient(
	e *process, maxPause time.Duration, do func(*process, *porcupine.Operation) error,
) {
	s := h.simulation
	random := rand.New(rand.NewPCG(s.seed, s.random.Uint64()))
	s.clients.Go(func() {
		for {
			time.Sleep(min(upTo(random, maxPause), time.Until(s.until)))
			if !time.Now().Before(s.until) || e.drained.Load() || e.store.dead.Load() {
				return
			}
			op := porcupine.Operation{Call: h.ticks.Add(1)}
			e.requests.Add(1)
			err := do(e, &op)
			e.requests.Add(-1)
			op.Return = h.ticks.Add(1)
			h.add(e, op, err)
		}
	})
}

func (h *hotDocument) add(p *process, op porcupine.Operation, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	fmt.Fprintf(&h.log, "\n%8.3fs %s, ticks %d to %d: wrote %#v, read %#v, error %v",
		time.Since(h.simulation.began).Seconds(), p.Name(), op.Call, op.Return, op.Input, op.Output, err)
	if isAmbiguous(err) {
		op.Return = math.MaxInt64
	} else if err != nil {
		return
	}
	h.history = append(h.history, op)
}

func isAmbiguous(err error) bool {
	refused, overHTTP := errors.AsType[*apiError](err)
	return overHTTP && outcomes[refused.name()] == history.Unknown || errors.Is(err, session.ErrOutcomeUnknown)
}

func (*hotDocument) read(p *process, op *porcupine.Operation) error {
	found, err := p.public.Tenant(shopSite.tenant).Documents().GetLatest(context.Background(), "hot")
	switch {
	case errors.Is(err, klatch.ErrNotFound):
		op.Output = ""
	case err != nil:
		return err
	default:
		op.Output = string(found.Body)
	}
	return nil
}

func (h *hotDocument) write(p *process, op *porcupine.Operation) error {
	ctx := context.Background()
	body := strconv.FormatInt(op.Call, 10)
	op.Input = body
	switch op.Call % 7 {
	case 0:
		op.Input = ""
		return second(p.call(ctx, shopSite, "DELETE /v1/documents/hot", ""))
	case 1, 2:
		return putAll(ctx, p.public.Tenant(shopSite.tenant).Documents(), body, "other", "hot")
	}
	return h.put(p, body)
}

func (*hotDocument) put(p *process, body string) error {
	return second(p.call(context.Background(), shopSite, "PUT /v1/documents/hot", body))
}

// putAll writes several documents in one transaction.
func putAll(ctx context.Context, documents *klatch.Documents, body string, ids ...string) error {
	return documents.Transact(ctx, func(tx *klatch.Tx) error {
		for _, id := range ids {
			tx.Put(id, &klatch.Document{Body: []byte(body)})
		}
		return nil
	})
}
