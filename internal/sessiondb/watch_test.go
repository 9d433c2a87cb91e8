package sessiondb

import (
	"context"
	"errors"
	"reflect"
	"testing"
	"time"
)

func TestWatchUnregistersWhenItEnds(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		s := n.login(0, "ann", "")
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		err := n.all[0].InFlight.Watch(ctx, n.all[0].Key(s.ID()), s.Record(), false)
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Watch() = %v, want DeadlineExceeded", err)
		}
		if left := reflect.ValueOf(&n.all[0].Sessions.Wakeups).Elem().FieldByName("byKey").Len(); left != 0 {
			t.Errorf("%d keys are still watched, want 0", left)
		}
	})
}
