package node

import (
	"slices"
	"sync/atomic"

	"klatch/cluster"
	"klatch/internal/sessiondb"
	"klatch/proto"
)

// schemaGate keeps a node from writing compressed sessions while another node on its store cannot read them. The zero
// value is closed. It is safe for concurrent use.
type schemaGate struct{ level atomic.Int32 }

func (g *schemaGate) compression() sessiondb.Compression {
	return sessiondb.Compression(g.level.Load())
}

// review updates the gate from the names that are registered in the store. A node that gossip has never reached may be
// of any release, or dead. It does not close the gate, and lets it open only for sessions that would be refused
// otherwise: this node may have accepted them before a restart.
func (g *schemaGate) review(registered []string, members []cluster.Member) {
	allKnown := true
	for _, name := range registered {
		i := slices.IndexFunc(members, func(m cluster.Member) bool { return m.Name == name })
		switch {
		case i < 0:
			allKnown = false
		case members[i].Meta.SessionSchema < proto.CompressedSessionSchema:
			g.level.Store(int32(sessiondb.CompressNone))
			return
		}
	}
	if allKnown {
		g.level.Store(int32(sessiondb.CompressLarge))
	} else {
		g.level.CompareAndSwap(int32(sessiondb.CompressNone), int32(sessiondb.CompressOversized))
	}
}
