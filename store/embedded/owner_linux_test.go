package embedded

import (
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"go.uber.org/zap"
	"golang.org/x/sys/unix"

	"klatch/store"
	"klatch/store/embedding"
	"klatch/store/internal/remote"
)

const otherUser = 65532

func TestRecoveryRefusesAnotherUserThanTheNodes(t *testing.T) {
	dir := t.TempDir()
	notes := filepath.Join(dir, remote.MembersFile)
	if err := os.WriteFile(notes, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := checkOwner(dir, os.Geteuid()); err != nil {
		t.Errorf("checkOwner(own user) = %v, want nil", err)
	}
	errs := map[string]error{}
	if os.Geteuid() != 0 || os.Chown(notes, otherUser, otherUser) == nil {
		errs["checkOwner"] = checkOwner(dir, 0)
	}
	if os.Geteuid() == 0 && len(errs) > 0 {
		_, errs["PlanRecovery"] = PlanRecovery(t.Context(), dir, "")
		_, errs["RecoverEmpty"] = RecoverEmpty(t.Context(), dir, "")
	}
	for name, err := range errs {
		if err == nil || !strings.Contains(err.Error(), "sudo -u") {
			t.Errorf("%s = %v, want an error that names sudo -u", name, err)
		}
	}
}

func TestOpenDoesNotTakeUnreadableDataForNone(t *testing.T) {
	dir := t.TempDir()
	if err := os.Mkdir(memberDir(dir), 0); err != nil {
		t.Fatal(err)
	}
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	_ = unix.Setfsuid(otherUser) // root could read the directory; for other users the call does nothing
	_, err := open(t.Context(), dir, &embedding.Peering{Voters: 3}, store.OpenOptions{Logger: zap.NewNop()})
	_ = unix.Setfsuid(os.Geteuid())
	if err == nil || !strings.Contains(err.Error(), "chown -R") {
		t.Errorf("open() = %v, want an error that names chown -R", err)
	}
}
