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
		all.remember(ctx, loadedSession{token: "a", content: []byte("1")})
		all.remember(ctx, loadedSession{token: "a", content: []byte("2")})
		if got, _ := all.lookup(context.WithValue(ctx, t, t), "a"); string(got.content) != "2" {
			t.Errorf("lookup(derived context) = %q, want %q", got.content, "2")
		}
		if _, found := all.lookup(other, "a"); found {
			t.Error("lookup(other request): found = true, want false")
		}
		for i := range 10 {
			all.remember(ctx, loadedSession{token: fmt.Sprint(i)})
		}
		if n := len(all.loaded[ctx.Done()]); n != maxLoaded {
			t.Errorf("got %d sessions for one context, want %d", n, maxLoaded)
		}
		end()
		synctest.Wait()
		if len(all.loaded) != 0 {
			t.Errorf("got %d requests after cancellation, want 0", len(all.loaded))
		}
		all.remember(context.Background(), loadedSession{token: "a"})
		if _, found := all.lookup(context.Background(), "a"); found {
			t.Error("lookup(context.Background()): found = true, want false")
		}
	})
}
