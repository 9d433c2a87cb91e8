package api

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

func TestTimeoutContextBehavesLikeWithDeadline(t *testing.T) {
	for _, event := range []string{"nothing", "deadline", "cancel", "disconnect"} {
		for _, watched := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				client, disconnect := context.WithCancelCause(t.Context())
				defer disconnect(nil)
				lazy := &timeoutContext{client: client, deadline: time.Now().Add(time.Second)}
				standard, cancel := context.WithDeadline(client, lazy.deadline)
				defer cancel()
				var observed context.Context = lazy
				if watched {
					child, stop := context.WithCancel(lazy)
					defer stop()
					observed = child
				}
				switch event {
				case "deadline":
					time.Sleep(2 * time.Second)
				case "cancel":
					lazy.cancel()
					cancel()
				case "disconnect":
					disconnect(errors.New("client gone"))
				}
				got := fmt.Sprint(context.Cause(observed), observed.Err())
				if want := fmt.Sprint(context.Cause(standard), standard.Err()); got != want {
					t.Errorf("after %s, watched %t: cause and error = %s, want %s", event, watched, got, want)
				}
			})
		}
	}
}
