package embedded

import (
	"errors"
	"testing"

	"go.uber.org/zap"

	"klatch/store"
)

func TestOpenRefusesZeroVotersWithData(t *testing.T) {
	dir := t.TempDir()
	if _, err := Found(dir, ""); err != nil {
		t.Fatal(err)
	}
	_, err := open(t.Context(), dir, store.OpenOptions{Logger: zap.NewNop(), Peering: &store.Peering{Voters: 0}})
	if !errors.Is(err, store.ErrInvalid) {
		t.Errorf("open = %v, want %v", err, store.ErrInvalid)
	}
}
