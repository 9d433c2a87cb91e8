package admin

import (
	"context"
	"fmt"
	"slices"
	"time"

	"klatch/internal/clock"
	"klatch/proto"
)

const (
	// drainPoll is how often AwaitStopped looks at the members.
	drainPoll = 100 * time.Millisecond
	// drainDoubt is how long a stopping node may seem to be in another state. Gossip and the store report each step of
	// its shutdown separately, and up to two seconds late.
	drainDoubt = 5 * time.Second
)

// AwaitStopped blocks until another member, which has been told to drain, has left the cluster and has handed over its
// part of the embedded store. Its host may then be switched off.
func (s *Service) AwaitStopped(ctx context.Context, name string) error {
	for draining := time.Now(); ; {
		members := s.Members()
		i := slices.IndexFunc(members, func(m Member) bool { return m.Name == name })
		_, own := s.Node.Ready()
		switch {
		case i < 0 || members[i].State == Stopped:
			return nil
		case own == proto.Draining.String():
			return fmt.Errorf("%s is stopping too, and cannot see how %s ends: check its exit status",
				s.Node.Name(), name)
		case members[i].State == proto.Draining.String():
			draining = time.Now()
		case time.Since(draining) < drainDoubt:
		case members[i].State == failed:
			return fmt.Errorf("%s has stopped responding before its shutdown was complete: "+
				"keep its disk, and check its log and klatch status", name)
		default:
			return fmt.Errorf("%s is running: if Docker or Kubernetes has restarted it, stop it there", name)
		}
		if err := clock.Sleep(ctx, drainPoll); err != nil {
			return err
		}
	}
}

// HasStopped reports whether the named node has shut down gracefully, and still belongs to the embedded store.
func (s *Service) HasStopped(name string) bool {
	return slices.ContainsFunc(s.Members(), func(m Member) bool { return m.Name == name && m.State == Stopped })
}
