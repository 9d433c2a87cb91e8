package record

import (
	"context"
	"slices"
	"sync"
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
	// about five deliveries, and also delays a request; see docs/operations/capacity.md#large-clusters.
	useValue = 8
	// allowance is what an account may spend per reportInterval without earning it. Light traffic is therefore always
	// replicated, and a node notices when its peers begin to use replicas again.
	allowance = 100
	// maxDebt is how much an account may spend before it earns anything. It lets a burst of writes be replicated
	// although the peers report their uses only later.
	maxDebt = 1 << 15

	reportInterval = time.Second
	// maxReportAccounts keeps a report within the size of a request. The other accounts wait for the next one.
	maxReportAccounts = 1024
)

// account identifies the records that share a budget, so that one tenant's traffic does not affect another's replicas.
type account struct {
	Tenant string
	Kind   proto.Kind
}

func accountOf(key proto.Key) account { return account{key.Tenant, key.Kind} }

// ledger stops the replication of records that the peers do not read. An account is a token bucket that the peers
// refill by reporting their uses. Idle accounts take no memory. The zero value is ready to use, and safe for concurrent
// use.
//
// While peers use at least one in useValue of their replicas, all writes are replicated. Otherwise the rate falls to
// about the allowance, whether the cause is a sticky load balancer, keys that are only written, or the number of peers.
type ledger struct {
	mu    sync.Mutex
	debts map[account]int64      // deliveries spent, less those earned
	uses  map[peerAccount]uint32 // this node's unreported uses of replicas
}

// peerAccount is an account on another node.
type peerAccount struct {
	node string
	account
}

// spend charges a replica, or reports that the account cannot afford it.
func (l *ledger) spend(a account, bytes int, peers int64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.debts[a] >= maxDebt {
		return false
	}
	if l.debts == nil {
		l.debts = map[account]int64{}
	}
	l.debts[a] += max(peers, 1) * int64(1+bytes/deliveryBytes)
	return true
}

// credit refills the accounts whose replicas a peer reports having used.
func (l *ledger) credit(report []replicaUses) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, uses := range report {
		l.earn(uses.Account, useValue*int64(uses.Count))
	}
}

// earn reduces an account's debt. The caller holds the lock.
func (l *ledger) earn(a account, deliveries int64) {
	if l.debts[a] > deliveries {
		l.debts[a] -= deliveries
	} else {
		delete(l.debts, a)
	}
}

// use notes that this node has used a replica from the named node.
func (l *ledger) use(node string, a account) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.uses == nil {
		l.uses = map[peerAccount]uint32{}
	}
	l.uses[peerAccount{node, a}]++
}

// settle ends a reportInterval. It pays each account its allowance, and returns this node's unreported uses of the
// given peers' replicas, by peer.
func (l *ledger) settle(peers []string) map[string][]replicaUses {
	l.mu.Lock()
	defer l.mu.Unlock()
	for a := range l.debts {
		l.earn(a, allowance)
	}
	reports := map[string][]replicaUses{}
	for of, count := range l.uses {
		if len(reports[of.node]) == maxReportAccounts {
			continue
		}
		delete(l.uses, of)
		if slices.Contains(peers, of.node) {
			reports[of.node] = append(reports[of.node], replicaUses{of.account, count})
		}
	}
	return reports
}

// replicaUses is how many of the recipient's replicas in one account the caller has used since its last report.
type replicaUses struct {
	Account account
	Count   uint32
}

// reportUsesMethod tells a peer how many of its replicas were used. A report that is lost or repeated only makes its
// ledger less accurate.
var reportUsesMethod = cluster.Method[[]replicaUses, struct{}]{Name: "record.replica-uses"}

// Register adds the engine's RPC handlers to mux.
func (e *Engine) Register(mux *cluster.Mux) {
	cluster.Handle(mux, reportUsesMethod, e.serveUses)
}

func (e *Engine) serveUses(_ context.Context, report []replicaUses) (struct{}, error) {
	e.ledger.credit(report)
	return struct{}{}, nil
}

// keepAccounts pays the allowance and reports this node's uses of replicas, until the engine is closed.
func (e *Engine) keepAccounts(peers cluster.Peers) {
	for clock.AwaitTick(e.life, reportInterval) == nil {
		if !e.joined.Load() {
			continue
		}
		var alive []string
		for _, m := range peers.Members() {
			if m.Alive && !m.Self {
				alive = append(alive, m.Name)
			}
		}
		e.peers.Store(int64(len(alive)))
		ctx, cancel := context.WithTimeout(e.life, reportInterval)
		var calls sync.WaitGroup
		for node, report := range e.ledger.settle(alive) {
			calls.Go(func() { _, _ = cluster.Call(ctx, peers, node, reportUsesMethod, report) })
		}
		calls.Wait()
		cancel()
	}
}
