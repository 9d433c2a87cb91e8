package embedded

import (
	"testing"

	"go.uber.org/zap"

	"klatch/internal/testkit"
	"klatch/store"
	"klatch/store/storetest"
)

func TestConformance(t *testing.T) {
	testkit.Integration(t)
	storetest.Run(t, storetest.Harness{Open: func(part *testing.T) store.Store {
		if part != t { // the suite also opens stores that stay idle, to see what they implement
			reserve(part, busyWeight)
		}
		s := openAlone(part, part.TempDir(), zap.NewNop())
		part.Cleanup(func() {
			if err := s.Close(); err != nil {
				part.Error(err)
			}
		})
		return s
	}})
}
