package embedded

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.uber.org/zap"

	"klatch/store"
	"klatch/store/embedding"
	"klatch/store/internal/remote"
)

func TestOpenRefusesZeroVotersWithData(t *testing.T) {
	dir := t.TempDir()
	if _, err := Bootstrap(dir, ""); err != nil {
		t.Fatal(err)
	}
	_, err := open(t.Context(), dir, &embedding.Peering{Voters: 0}, store.OpenOptions{Logger: zap.NewNop()})
	if !errors.Is(err, store.ErrInvalid) {
		t.Errorf("open = %v, want %v", err, store.ErrInvalid)
	}
}

func TestOpenAdvisesACommandThatWorksAfterAllDataIsLost(t *testing.T) {
	dir := t.TempDir()
	if _, err := Bootstrap(dir, ""); err != nil {
		t.Fatal(err)
	}
	const self = "127.0.0.1:1"
	members := filepath.Join(dir, remote.MembersFile)
	if err := errors.Join(unmark(dir), os.WriteFile(members, []byte(self), 0o600)); err != nil {
		t.Fatal(err)
	}
	peering := &embedding.Peering{Address: self, Voters: 3}
	_, err := open(t.Context(), dir, peering, store.OpenOptions{Logger: zap.NewNop()})
	if want := "klatch store recover --empty " + dir; err == nil || !strings.Contains(err.Error(), want) {
		t.Fatalf("open = %v, want an error that names %s", err, want)
	}
	if _, err := RecoverEmpty(t.Context(), dir, ""); err != nil || !isMarked(dir) {
		t.Errorf("RecoverEmpty = %v, marked = %v, want a directory that bootstraps a store", err, isMarked(dir))
	}
}
