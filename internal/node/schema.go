package node

import (
	"slices"
	"sync/atomic"

	"klatch/cluster"
	"klatch/proto"
)

// schemaGate keeps a node from writing compressed sessions while another node on its store cannot read them. The zero
// value is closed. It is safe for concurrent use.
type schemaGate struct{ open atomic.Bool }

// review updates the gate from the names that are registered in the store. A node that gossip has never reached may be
// of any release, so it neither lets the gate open nor closes it.
func (g *schemaGate) review(registered []string, members []cluster.Member) {
	allKnown := true
	for _, name := range registered {
		i := slices.IndexFunc(members, func(m cluster.Member) bool { return m.Name == name })
		switch {
		case i < 0:
			allKnown = false
		case members[i].Meta.SessionSchema < proto.CompressedSessionSchema:
			g.open.Store(false)
			return
		}
	}
	if allKnown {
		g.open.Store(true)
	}
}
