package cluster

import (
	"context"

	"klatch/proto"
)

// A Gate decides which members share this node's store. Having the gossip keys does not prove that.
type Gate interface {
	// Joined is called for each new peer. It must not block.
	Joined(peer proto.Sender)
	// Admit returns an error unless this node may exchange data with peer. It is called at both ends of each RPC that
	// is not for [MethodSpec.AnyMember], and may wait for a decision.
	Admit(ctx context.Context, peer proto.Sender) error
	// Unregistered returns [Member.Unregistered]. It must not block.
	Unregistered(peer proto.Sender) bool
}

// openGate admits every member.
type openGate struct{}

func (openGate) Joined(proto.Sender)                       {}
func (openGate) Admit(context.Context, proto.Sender) error { return nil }
func (openGate) Unregistered(proto.Sender) bool            { return false }

// admit returns an error unless a call of method may go to peer, or come from it.
func (s *shared) admit(ctx context.Context, peer proto.Sender, method MethodSpec) error {
	if method.AnyMember {
		return nil
	}
	if method.AckTimeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, method.AckTimeout)
		defer cancel()
	}
	return s.gate.Admit(ctx, peer)
}

// serveAdmitted runs the handler of a peer's request, unless the gate refuses it.
func (c *calls) serveAdmitted(ctx context.Context, m proto.Request) ([]byte, error) {
	if h, known := c.mux.handlers[m.Method]; known {
		if h.spec.Private {
			return nil, unknownMethod(m.Method)
		}
		if err := c.admit(ctx, m.From, h.spec); err != nil {
			return nil, err
		}
	}
	return c.mux.Serve(ctx, m.Method, m.Body)
}
