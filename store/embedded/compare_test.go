package embedded

import (
	"fmt"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

// Members commit their write buffers at different times, so a digest must not depend on what is buffered.
func TestDigestIgnoresWhatIsBuffered(t *testing.T) {
	s := openAlone(t, t.TempDir(), zap.NewNop())
	defer s.Close()
	m := s.progress.get().member
	for round := range 25 {
		var puts []clientv3.Op
		for i := range digestBatch / 10 {
			puts = append(puts, clientv3.OpPut(fmt.Sprint("key", round, "-", i), "value"))
		}
		written, err := m.client.Txn(t.Context()).Then(puts...).Commit()
		if err != nil {
			t.Fatal(err)
		}
		got, err := m.digest(t.Context(), written.Header.Revision)
		if err != nil {
			t.Fatal(err)
		}
		m.etcd.Server.Backend().ForceCommit()
		if _, err := m.client.Put(t.Context(), "later", "value"); err != nil { // the buffer now has only this write
			t.Fatal(err)
		}
		if want, err := m.digest(t.Context(), written.Header.Revision); err != nil || got.Sum != want.Sum {
			t.Fatalf("round %d: digest right after the write = %d, want %d as later (%v)",
				round, got.Sum, want.Sum, err)
		}
	}
}
