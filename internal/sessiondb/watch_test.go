package sessiondb

import (
	"context"
	"errors"
	"testing"
	"time"
)

func TestWatchUnregistersWhenItEnds(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		s := n.login(0, "ann", "")
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := n.all[0].Watch(ctx, s.ID(), s, false); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Watch() = %v, want DeadlineExceeded", err)
		}
		if left := len(n.all[0].sessions.watches.byKey); left != 0 {
			t.Errorf("%d keys are still watched, want 0", left)
		}
	})
}
