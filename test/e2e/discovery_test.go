//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"klatch/internal/testkit"
)

// Nodes that have only a store URL and their own client ports form a cluster, and replace a crashed member.
func TestStoreURLIsAWholeCluster(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(t *testing.T) (url string){
		"etcd": func(t *testing.T) string {
			address := testkit.ReserveAddress(t)
			etcdAt(t, address)(t.TempDir())
			return "etcd://" + address
		},
		"couchbase": func(t *testing.T) string {
			return startCouchbase(t).url + "?kv-timeout=10s&durable-timeout=10s"
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			url := start(t)
			all, dir := newNodes(t, 3), t.TempDir()
			for _, n := range all {
				n.dir = dir
				n.start("", url, "--name=", "--gossip=auto", "--secret-file=")
			}
			t.Cleanup(all.stop)
			all.waitWhole()
			path, _ := all[0].create(`{"cart":"book"}`)
			fingerprint := rotateSecret(all[1])

			all[2].kill()
			all[2].restart()
			all[2].waitReady()
			all[2].waitMembers(len(all))
			all.changedOver(path, "book")
			testkit.Eventually(t, maxWait, func() error {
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
