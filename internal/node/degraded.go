package node

import (
	"context"
	"encoding/json"
	"slices"

	"klatch/cluster"
	"klatch/internal/storage/observe"
	"klatch/proto"
)

// storeReportMethod is the RPC that returns an observe.Report.
const storeReportMethod = "store/report"

// storeReport serves storeReportMethod.
func (n *Node) storeReport() ([]byte, error) {
	report := n.observed.Report()
	ready, _ := n.Ready()
	report.Ready = report.Ready && ready
	return json.Marshal(report)
}

// storePeers implements observe.Peers.
type storePeers struct{ cluster *cluster.Cluster }

// Names implements observe.Peers. The list begins after this node, so that nodes query different peers.
func (p storePeers) Names() []string {
	var before, after []string
	for _, m := range p.cluster.Members() {
		if m.Self {
			before, after = after, nil
		} else if m.Alive && m.Meta.State == proto.Ready {
			after = append(after, m.Name)
		}
	}
	return slices.Concat(after, before)
}

// Report implements observe.Peers.
func (p storePeers) Report(ctx context.Context, name string) (report observe.Report, err error) {
	reply, err := p.cluster.Inquire(ctx, name, storeReportMethod, nil)
	if err == nil {
		err = json.Unmarshal(reply, &report)
	}
	return report, err
}
