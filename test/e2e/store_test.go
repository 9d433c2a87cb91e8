//go:build e2e

package e2e

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"klatch/internal/testkit/testcluster"
)

// changedOver waits until every node serves the session at path with the given cart attribute. It returns the elapsed
// time.
func (all nodes) changedOver(path, attribute string) time.Duration {
	all[0].t.Helper()
	began := time.Now()
	for _, n := range all {
		testcluster.Eventually(n.t, func() error {
			got, err := request(n.t.Context(), http.MethodGet, "http://"+n.API+path, "")
			if err == nil && got.attribute("cart") != `"`+attribute+`"` {
				err = &statusError{n.Name, got.status}
			}
			return err
		})
		n.WaitReady()
	}
	return time.Since(began)
}

// statusError reports an unexpected response.
type statusError struct {
	node   string
	status int
}

func (e *statusError) Error() string { return e.node + " responded with " + http.StatusText(e.status) }

// An operator deletes the store file under three running nodes, restarts one, and accepts an empty store. Later they
// restore a backup.
func TestNodesFollowTheirStoreToANewFileAndToABackup(t *testing.T) {
	t.Parallel()
	file, saved := filepath.Join(t.TempDir(), "klatch.db"), filepath.Join(t.TempDir(), "klatch.backup")
	all := startNodesOn(t, 3, "sqlite:"+file)
	path, first := all[0].create(`{"cart":"book"}`)
	if code, stdout, stderr := all[0].command("store", "backup", saved); code != 0 ||
		!strings.Contains(stdout, "records are in "+saved) {
		t.Fatalf("exit code %d: %s%s", code, stdout, stderr)
	}
	if info, err := os.Stat(saved); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the backup: %v, %v", info, err)
	}
	newer := all[1].do(http.MethodPatch, path, `{"cart":"bike"}`, []int{http.StatusOK})

	if err := os.Remove(file); err != nil {
		t.Fatal(err)
	}
	all[2].Kill()
	all[2].Restart()
	all.waitLost()
	if code, _, stderr := klatch(t, t.TempDir(), nil, "store", "accept", "--store", "sqlite:"+file); code != 0 {
		t.Fatalf("store accept: exit code %d: %s", code, stderr)
	}
	all[2].changedOverTo(http.StatusNotFound, path)
	empty, _ := all[2].create(`{"cart":"pen"}`)
	t.Logf("after store accept, all nodes use it within %v", all.changedOver(empty, "pen"))
	for _, n := range all {
		n.do(http.MethodGet, path, "", []int{http.StatusNotFound})
		n.do(http.MethodPatch, empty, `{"by":"`+n.Name+`"}`, []int{http.StatusOK})
	}

	if code, _, stderr := klatch(t, t.TempDir(), nil, "store", "restore", "--store", "sqlite:"+file,
		saved); code == 0 || !strings.Contains(stderr, "not empty") {
		t.Errorf("restoring into a store in use: exit code %d, %s", code, stderr)
	}
	if err := os.Rename(file, file+".old"); err != nil {
		t.Fatal(err)
	}
	code, stdout, stderr := klatch(t, t.TempDir(), nil, "store", "restore", "--store", "sqlite:"+file, saved)
	if code != 0 {
		t.Fatalf("exit code %d: %s%s", code, stdout, stderr)
	}
	t.Logf("after a restore, all nodes have its sessions within %v", all.changedOver(path, "book"))
	// This version is newer than the backup.
	cookie := "Cookie: klatch=" + first.session.Secret + "~" + newer.session.Version
	for _, n := range all {
		for range 3 {
			got := send(t, http.MethodGet, "http://"+n.App+"/app?name=cart", "", []int{http.StatusOK}, cookie)
			if got.cookie != "" && !strings.HasPrefix(got.cookie, first.session.Secret) {
				t.Errorf("%s gives the browser a new session", n.Name)
			}
		}
	}
	all.waitHealthy()
}
