package scs

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
)

func TestRequestsRememberUntilDone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var all requests
		ctx, end := context.WithCancel(t.Context())
		other, endOther := context.WithCancel(t.Context())
		defer endOther()
		all.remember(ctx, "a", []byte("1"))
		all.remember(ctx, "a", []byte("2"))
		if got, _ := all.lookup(context.WithValue(ctx, t, t), "a"); string(got) != "2" {
			t.Errorf("lookup(derived context) = %q, want %q", got, "2")
		}
		if _, found := all.lookup(other, "a"); found {
			t.Error("lookup(other request): found = true, want false")
		}
		for i := range 10 {
			all.remember(ctx, fmt.Sprint(i), nil)
		}
		if n := len(all.loaded[ctx.Done()]); n != maxLoaded {
			t.Errorf("got %d sessions for one context, want %d", n, maxLoaded)
		}
		end()
		synctest.Wait()
		if len(all.loaded) != 0 {
			t.Errorf("got %d requests after cancellation, want 0", len(all.loaded))
		}
		all.remember(context.Background(), "a", nil)
		if _, found := all.lookup(context.Background(), "a"); found {
			t.Error("lookup(context.Background()): found = true, want false")
		}
	})
}
