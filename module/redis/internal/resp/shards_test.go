package resp

import (
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store"
	"klatch/store/intent"
)

func TestRefusedWritesDoNotFailOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var full atomic.Bool
		transactions := intent.New(&fake.Shards{Refuse: func(method fake.Method, key proto.Key) error {
			switch {
			case strings.Contains(key.ID, "down:"):
				return &store.RefusedError{Reason: "down", Cause: store.ErrPartial}
			case method == fake.Put && full.Load():
				return &store.RefusedError{Reason: "full", Cause: store.ErrNoSpace}
			}
			return nil
		}}, nil)
		defer transactions.Close()
		c := connect(t, startOn(t, transactions, 1, ""))
		const refused = "-TRYAGAIN write not applied: down | "
		c.expect("SET a 1; SET down:k 1; INCR b; INCR down:k; MSET c 1 d 1", "+OK | "+refused+":1 | "+refused+"+OK")

		time.Sleep(7 * time.Second)
		full.Store(true)
		c.expect("DEL a; DEL b; DEL c d e; EXISTS a b c d", ":1 | :1 | :2 | :0")
	})
}
