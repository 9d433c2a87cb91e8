package purge

import (
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/testkit/fake"
)

func TestPurgeLaterRepeatsAPurgeThatFailsAgainDuringItsRetry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPeers(t, 2)
		r := p.registers[0]
		before := p.request(0, "coffee").Epoch
		p.store.Inject(fake.Put, func(op *fake.Op) error {
			p.store.Inject(fake.Put, nil)
			defer r.purgeLater(shop, []string{"tea"})
			return op.Apply()
		})
		r.purgeLater(shop, []string{"tea"})
		time.Sleep(3 * retryInterval)
		p.wants(false, before+1, "tea")
		p.wants(true, before+2, "tea")
	})
}
