package node

import (
	"context"
	"slices"

	"klatch/cluster"
	"klatch/internal/storage/monitor"
	"klatch/internal/telemetry/health"
	"klatch/proto"
)

// storeReportMethod is the RPC that returns a node's view of the store's health.
var storeReportMethod = cluster.Method[struct{}, monitor.Report]{Name: "store.report", AnyMember: true}

// storeReport serves storeReportMethod.
func (n *Node) storeReport(context.Context, struct{}) (monitor.Report, error) {
	report := n.storage.observed.Report()
	ready, _ := n.Ready()
	// In a partial outage, this node's probes may have missed the failing shards by chance.
	report.Ready = report.Ready && ready && !n.problems.Has(health.StorePartial)
	return report, nil
}

// storePeers implements monitor.Peers.
type storePeers struct{ cluster *cluster.Cluster }

// Names implements monitor.Peers. The list is rotated to start after this node, so that nodes query different peers.
func (p storePeers) Names() []string {
	var before, after []string
	for _, m := range p.cluster.Members() {
		if m.Self {
			before, after = after, nil
		} else if m.Serves() {
			after = append(after, m.Name)
		}
	}
	return slices.Concat(after, before)
}

// Report implements monitor.Peers.
func (p storePeers) Report(ctx context.Context, name string) (monitor.Report, error) {
	return cluster.Call(ctx, p.cluster, name, storeReportMethod, struct{}{})
}

// AdmitWrite returns store.ErrOverloaded while the store cannot keep up with a tenant's writes of the given kind.
func (n *Node) AdmitWrite(tenant string, kind proto.Kind) error {
	return n.storage.observed.AdmitWrite(tenant, kind)
}

// BlameCPU marks the error of a request as overload if it has timed out while the node is short of CPU time.
func (n *Node) BlameCPU(err error) error { return n.storage.observed.BlameCPU(err) }
