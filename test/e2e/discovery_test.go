//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"klatch/internal/secret"
	"klatch/internal/testkit"
	"klatch/internal/testkit/testcluster"
	"klatch/test/etcdtest"
)

// Nodes that have only a store URL and their own client ports form a cluster, and replace a crashed member.
func TestStoreURLIsAWholeCluster(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(t *testing.T) (url string){
		"etcd": func(t *testing.T) string {
			address := testkit.ReserveAddress(t)
			etcdtest.At(t, address)(t.TempDir())
			return "etcd://" + address
		},
		"couchbase": func(t *testing.T) string {
			return testcluster.StartCouchbase(t).URL + longTimeouts
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			url := start(t)
			all, dir := newNodes(t, 3), t.TempDir()
			for _, n := range all {
				n.Dir = dir
				n.SecretFile = ""
				n.startOn(url, "--join=", "--name=", "--gossip=auto")
			}
			all.waitHealthy()
			path, _ := all[0].create(`{"cart":"book"}`)
			fingerprint := rotateSecret(all[1])

			all[2].Kill()
			all[2].Restart()
			all[2].WaitReady()
			all[2].WaitMembers(len(all))
			all.changedOver(path, "book")
			testcluster.Eventually(t, func() error {
				if _, list, _ := all[2].command("keyring", "list"); strings.Count(list, fingerprint) < len(all) {
					return fmt.Errorf("keyring list = %s, want %s on all nodes", list, fingerprint)
				}
				return nil
			})
			if files, err := os.ReadDir(dir); len(files) > 0 || err != nil {
				t.Errorf("the working directory has %v, %v, want no files", files, err)
			}
		})
	}
}

// rotateSecret rotates the cluster secret and returns the new fingerprint.
func rotateSecret(n *node) string {
	n.t.Helper()
	file, old := secret.File(filepath.Join(n.t.TempDir(), "new.secret")), n.keyring()[0][0]
	_, err := file.Make()
	check(n.t, err)
	secrets, err := file.Load()
	check(n.t, err)
	for _, step := range [][2]string{{"install", string(file)}, {"use", secrets[0].Fingerprint()}, {"remove", old}} {
		testcluster.Eventually(n.t, func() error { // the docs allow retrying a step
			if code, _, stderr := n.command("keyring", step[0], step[1]); code != 0 {
				return fmt.Errorf("keyring %s: %s", step[0], stderr)
			}
			return nil
		})
	}
	return secrets[0].Fingerprint()
}
