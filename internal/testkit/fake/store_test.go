package fake_test

import (
	"errors"
	"testing"

	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store"
	"klatch/store/memory"
)

func TestStoreInjectsFaults(t *testing.T) {
	for name, test := range map[string]struct {
		fault       fake.Fault
		wantErr     error
		wantApplied int64
	}{
		"none":      {nil, nil, 1},
		"Delay":     {fake.Delay(0), nil, 1},
		"Fail":      {fake.Fail(store.ErrUnavailable), store.ErrUnavailable, 0},
		"FailAfter": {fake.FailAfter(store.ErrAmbiguous), store.ErrAmbiguous, 1},
	} {
		t.Run(name, func(t *testing.T) {
			s, key := fake.NewStore(memory.New(memory.Options{})), proto.NewKey("t", proto.KindDocument, "k")
			s.Inject(fake.Put|fake.Delete, test.fault)
			cas, err := s.Put(t.Context(), key, []byte("v"), store.PutOptions{TTL: store.Forever})
			if !errors.Is(err, test.wantErr) || (cas == 0) != (err != nil) {
				t.Errorf("Put() = %d, %v, want error %v and a CAS only on success", cas, err, test.wantErr)
			}
			if _, err := s.Get(t.Context(), key); (err == nil) != (test.wantApplied == 1) {
				t.Errorf("Get() = %v after %d applied writes", err, test.wantApplied)
			}
			if got := s.Succeeded(fake.Put); got != test.wantApplied {
				t.Errorf("Succeeded(Put) = %d, want %d", got, test.wantApplied)
			}
			if got := s.Calls(fake.Get | fake.Put); got != 2 {
				t.Errorf("Calls(Get|Put) = %d, want 2", got)
			}
		})
	}
}
