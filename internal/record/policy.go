package record

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"klatch/cluster"
	"klatch/internal/clock"
	"klatch/proto"
)

// The unit of these constants is a delivery: one replica of less than deliveryBytes, sent to one peer.
const (
	deliveryBytes = 4 << 10
	// maxReplicaBytes is the size of the largest record that is replicated.
	maxReplicaBytes = 16 << 10

	// useValue is what a replica earns when a peer uses it, which saves a store read. That read takes the CPU time of
	// about five deliveries, and also delays a request; see docs/design/scaling.md.
	useValue = 8
	// allowance is what a kind may spend per reportInterval without earning it. Light traffic is therefore always
	// replicated, and a node notices when its peers begin to use replicas again.
	allowance = 100
	// maxDebt bridges the time between a burst of writes and the first uses of their replicas.
	maxDebt = 1 << 15

	reportInterval = time.Second
)

// account limits a kind's replicas to those that pay. It is a token bucket that the peers refill by reporting their
// uses. It is safe for concurrent use.
//
// While peers use at least one in useValue of their replicas, all writes are replicated. Otherwise the rate falls to
// about the allowance, whether the cause is a sticky load balancer, keys that are only written, or the number of peers.
type account struct {
	debt atomic.Int64 // deliveries that have not been earned
	uses sync.Map     // *atomic.Int64 by node name: this node's unreported uses of that node's replicas
}

// spend charges a replica, or reports that the account cannot afford it.
func (a *account) spend(bytes int, peers int64) bool {
	if a.debt.Load() >= maxDebt {
		return false
	}
	a.debt.Add(max(peers, 1) * int64(1+bytes/deliveryBytes))
	return true
}

func (a *account) earn(deliveries int64) {
	if left := a.debt.Add(-deliveries); left < 0 {
		a.debt.Store(0) // may forgive a concurrent charge
	}
}

func (a *account) usesOf(node string) *atomic.Int64 {
	uses, ok := a.uses.Load(node)
	if !ok {
		uses, _ = a.uses.LoadOrStore(node, new(atomic.Int64))
	}
	return uses.(*atomic.Int64)
}

func (t *Table[V]) replicaAccount() *account { return &t.account }

// replicaUses is how many of the recipient's replicas of one kind the caller has used since its last report.
type replicaUses struct {
	Kind  proto.Kind
	Count uint32
}

// A report that is lost or repeated only makes the policy less accurate.
var reportUsesMethod = cluster.Method[[]replicaUses, struct{}]{Name: "record.replica-uses"}

// Register adds the engine's RPC handlers to mux.
func (e *Engine) Register(mux *cluster.Mux) {
	cluster.Handle(mux, reportUsesMethod, e.serveUses)
}

func (e *Engine) serveUses(_ context.Context, report []replicaUses) (struct{}, error) {
	for _, uses := range report {
		if t, ok := e.table(uses.Kind); ok {
			t.replicaAccount().earn(useValue * int64(uses.Count))
		}
	}
	return struct{}{}, nil
}

// keepAccounts pays the allowance and reports this node's uses of replicas, until the engine is closed.
func (e *Engine) keepAccounts(peers cluster.Peers) {
	for clock.Sleep(e.life, reportInterval) == nil {
		if !e.joined.Load() {
			continue
		}
		var alive []string
		for _, m := range peers.Members() {
			if m.Alive && !m.Self {
				alive = append(alive, m.Name)
			}
		}
		ctx, cancel := context.WithTimeout(e.life, reportInterval)
		var calls sync.WaitGroup
		for node, report := range e.settleAccounts(alive) {
			calls.Go(func() { _, _ = cluster.Call(ctx, peers, node, reportUsesMethod, report) })
		}
		calls.Wait()
		cancel()
	}
}

// settleAccounts ends a reportInterval, and returns the reports for the given peers.
func (e *Engine) settleAccounts(peers []string) map[string][]replicaUses {
	e.peers.Store(int64(len(peers)))
	reports := map[string][]replicaUses{}
	for kind, t := range e.tables.Range {
		a := t.(anyTable).replicaAccount()
		a.earn(allowance)
		for name, uses := range a.uses.Range {
			if node := name.(string); !slices.Contains(peers, node) {
				a.uses.Delete(node)
			} else if n := uses.(*atomic.Int64).Swap(0); n > 0 {
				reports[node] = append(reports[node], replicaUses{kind.(proto.Kind), uint32(n)})
			}
		}
	}
	return reports
}
