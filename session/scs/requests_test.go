package scs

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
)

func TestARequestKnowsWhatItWasGivenUntilItEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var all requests
		ctx, end := context.WithCancel(t.Context())
		other, endOther := context.WithCancel(t.Context())
		defer endOther()
		all.remember(ctx, "a", []byte("1"))
		all.remember(ctx, "a", []byte("2"))
		if got, _ := all.lookup(context.WithValue(ctx, t, t), "a"); string(got) != "2" {
			t.Errorf("a derived context recalls %q", got)
		}
		if _, found := all.lookup(other, "a"); found {
			t.Error("another request recalls it too")
		}
		for i := range 10 {
			all.remember(ctx, fmt.Sprint(i), nil)
		}
		if n := len(all.loaded[ctx.Done()]); n != maxLoaded {
			t.Errorf("%d sessions of one context are kept, want %d", n, maxLoaded)
		}
		end()
		synctest.Wait()
		if len(all.loaded) != 0 {
			t.Error("what a request was loaded outlives it")
		}
		all.remember(context.Background(), "a", nil)
		if _, found := all.lookup(context.Background(), "a"); found {
			t.Error("contexts that never end are taken for one request")
		}
	})
}
