package growth

import (
	"strings"
	"testing"

	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store"
)

var sink []byte

func TestCaseDetectsExcessGrowth(t *testing.T) {
	key := proto.Key{Tenant: "t", Kind: proto.KindDocument, ID: "a"}
	for measure, operation := range map[string]func(*testing.T, *fake.Store, int){
		"allocations": func(_ *testing.T, _ *fake.Store, n int) {
			for range n {
				sink = make([]byte, 16)
			}
		},
		"allocated bytes": func(_ *testing.T, _ *fake.Store, n int) { sink = make([]byte, 100*n) },
		"store bytes": func(t *testing.T, s *fake.Store, n int) {
			if _, err := s.Put(t.Context(), key, make([]byte, n), store.PutOptions{TTL: store.Forever}); err != nil {
				t.Fatal(err)
			}
		},
	} {
		c := Case{N: 1000, Prepare: func(t *testing.T, s *fake.Store, n int) func() {
			return func() { operation(t, s, n) }
		}}
		if got := c.excess(t); !strings.Contains(got, measure) {
			t.Errorf("linear %s declared as constant: excess = %q, want them reported", measure, got)
		}
		c.Want = Linear
		if got := c.excess(t); got != "" {
			t.Errorf("linear %s declared as linear: excess = %q, want none", measure, got)
		}
	}
}
