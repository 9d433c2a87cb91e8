package clock

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestAwaitTickEndsAtTheNextMultiple(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, interval := range []time.Duration{250 * time.Millisecond, 900 * time.Millisecond, time.Minute} {
			for _, work := range []time.Duration{1, 0, interval / 3, interval - 1, interval, 5 * interval / 2} {
				time.Sleep(work)
				began := time.Now()
				if err := AwaitTick(t.Context(), interval); err != nil {
					t.Fatal(err)
				}
				waited := time.Since(began)
				offset := time.Duration(time.Now().UnixNano()) % interval
				if waited <= 0 || waited > interval || offset != 0 {
					t.Errorf("after %v of work, waited %v until %v past a multiple of %v, want the next multiple",
						work, waited, offset, interval)
				}
			}
		}
	})
}
