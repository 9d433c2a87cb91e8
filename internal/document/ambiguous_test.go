package document

import (
	"errors"
	"fmt"
	"testing"

	"klatch/internal/record"
	"klatch/internal/testkit/fake"
	"klatch/store"
)

// set writes the document "a", or deletes it if body is empty.
func (n *nodes) set(node int, body string) {
	n.t.Helper()
	if body != "" {
		n.put(node, "a", body)
	} else if _, _, err := n.all[node].Delete(n.t.Context(), "a", Condition{}); err != nil {
		n.t.Fatal(err)
	}
}

// stored returns the body of the document "a", which is empty if it is deleted, and the CAS of its record.
func (n *nodes) stored() (body string, cas store.CAS) {
	n.t.Helper()
	m := n.all[2]
	entry, err := m.table.Get(n.t.Context(), m.key("a"), record.Want{Level: record.Latest})
	if err != nil {
		n.t.Fatal(err)
	}
	return string(entry.Value.Body), entry.CAS
}

// Other writes come between an ambiguous write and its resolution. If it was applied, they have the last word. If not,
// it has, and it changes the CAS even if it deletes a deleted document.
func TestAmbiguousWriteTakesEffectOnce(t *testing.T) {
	for choices := range 1 << 6 {
		chosen := func(bit int) bool { return choices>>bit&1 == 1 }
		body := func(bit int, text string) string { return map[bool]string{true: text}[chosen(bit)] }
		first, own := body(0, "first"), body(1, "own")
		applied, otherNode := chosen(4), choices>>5
		for count := range 3 {
			others := []string{body(2, "second"), body(3, "third")}[:count]
			name := fmt.Sprintf("%q after %q, applied %t, then %q on node %d", own, first, applied, others, otherNode)
			t.Run(name, func(t *testing.T) {
				onVirtualTime(t, func(t *testing.T, n *nodes) {
					n.set(0, first)
					var between string
					var betweenCAS store.CAS
					n.store.Inject(writes, func(op *fake.Op) (err error) {
						n.store.Inject(writes, nil)
						if applied {
							err = op.Apply()
						}
						for _, other := range others {
							n.set(otherNode, other)
						}
						between, betweenCAS = n.stored()
						return errors.Join(store.ErrAmbiguous, err)
					})
					n.set(0, own)
					switch got, cas := n.stored(); {
					case applied && cas != betweenCAS:
						t.Errorf("body = %q after another write, want %q without one", got, between)
					case !applied && (got != own || cas == betweenCAS):
						t.Errorf("body = %q with CAS %v, want %q with another than %v", got, cas, own, betweenCAS)
					}
				})
			})
		}
	}
}
