package node_test

import (
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/anishathalye/porcupine"

	"klatch/internal/document"
	"klatch/internal/record"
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
	if err := h.put(s.nodes[0].running().documents, firstBody); err != nil {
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

	if !porcupine.CheckOperations(registerModel, h.history) {
		s.t.Error("found by porcupine: the history is not linearizable")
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

// hotDocument records the operations on the document "hot".
type hotDocument struct {
	simulation *simulation
	ticks      atomic.Int64 // a logical clock, which orders the events of one instant

	mu      sync.Mutex // guards history
	history []porcupine.Operation
}

// startClient repeats an operation on one incarnation for as long as that runs.
func (h *hotDocument) startClient(
	e *process, maxPause time.Duration, do func(*document.Manager, *porcupine.Operation) error,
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
			err := do(e.documents, &op)
			e.requests.Add(-1)
			op.Return = h.ticks.Add(1)
			if errors.Is(err, document.ErrOutcomeUnknown) {
				op.Return = math.MaxInt64
			} else if err != nil {
				continue
			}
			h.add(op)
		}
	})
}

func (h *hotDocument) add(op porcupine.Operation) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.history = append(h.history, op)
}

func (*hotDocument) read(m *document.Manager, op *porcupine.Operation) error {
	response, err := foundDocument(m.Get(context.Background(), "hot", document.ReadOptions{Level: record.Latest}))
	op.Output = response.Value
	return err
}

func (h *hotDocument) write(m *document.Manager, op *porcupine.Operation) (err error) {
	ctx := context.Background()
	body := strconv.FormatInt(op.Call, 10)
	op.Input = body
	switch op.Call % 7 {
	case 0:
		op.Input = ""
		_, _, err = m.Delete(ctx, "hot", document.Condition{})
	case 1, 2:
		draft := &document.Draft{Body: []byte(body)}
		_, _, err = m.Transact(ctx, []document.Change{{ID: "other", Draft: draft}, {ID: "hot", Draft: draft}})
	default:
		err = h.put(m, body)
	}
	return err
}

func (*hotDocument) put(m *document.Manager, body string) error {
	_, _, err := m.Put(context.Background(), "hot", document.Draft{Body: []byte(body)}, document.Condition{})
	return err
}
