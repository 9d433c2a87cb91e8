package resp

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/testkit/fake"
	"klatch/store"
	"klatch/store/memory"
)

// These are the ways in which cache libraries clean a tag.
func TestDeleteBeyondTransactionLimitWorksOrChangesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := fake.NewStore(memory.New(memory.Options{}))
		t.Cleanup(func() { s.Close() })
		c := connect(t, startOn(t, s, 1, ""))
		keys := " more none" + numbered(" k%d", store.MaxChanges)
		c.expect(encoded("mset"+numbered(" k%d v", store.MaxChanges))+"set more v", "+OK | +OK")
		for _, commands := range []string{
			"multi; " + encoded("unlink"+keys) + "exec",
			`eval "redis.call('del','more') for i=0,10000 do pcall(redis.call,'del','k'..i) end" 0`,
		} {
			if got := c.pipeline(commands); !strings.Contains(got, "-ERR value too large") {
				t.Errorf("%.20q: got %q, want a refusal", commands, got)
			}
		}
		s.Inject(fake.Transact, fake.Delay(2*time.Second)) // all parts together outlast the pipeline's deadline
		c.expect(encoded("del"+keys)+"dbsize", ":10001 | :0")
	})
}

func TestInterruptedDeleteReportsItsEffect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := fake.NewStore(memory.New(memory.Options{}))
		t.Cleanup(func() { s.Close() })
		c := connect(t, startOn(t, s, 1, ""))
		c.expect(encoded("mset"+numbered(" k%d v", 100)), "+OK")
		s.Inject(fake.Transact, func(op *fake.Op) error {
			if len(op.Changes) > store.PortableChanges {
				return store.ErrTooLarge
			}
			s.Inject(fake.Put|fake.Transact, fake.Fail(store.ErrUnavailable))
			return op.Apply()
		})
		c.expect(encoded("del"+numbered(" k%d", 100))+"dbsize",
			"-ERR interrupted after deleting 50 keys, send the command again | :50")
	})
}
