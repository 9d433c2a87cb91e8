//go:build e2e

package e2e

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"klatch/internal/secret"
	"klatch/internal/testkit/testcluster"
)

// waitStatus waits until klatch status prints want, and does not advise a recovery.
func (n *node) waitStatus(t *testing.T, want string) {
	t.Helper()
	testcluster.Eventually(t, func() error {
		_, stdout, stderr := n.command("status")
		if got := stdout + stderr; !strings.Contains(got, want) || strings.Contains(got, "store recover") {
			return fmt.Errorf("status of %s = %s, want %q, and no advice to recover", n.Name, got, want)
		}
		return nil
	})
}

func TestClusterBootstrapsItselfAndNamesAReplacedSecret(t *testing.T) {
	t.Parallel()
	all := newNodes(t, 3)
	original := secret.New()
	file := filepath.Join(t.TempDir(), "secret")
	check(t, os.WriteFile(file, []byte(original.Encode()), 0o600))
	var names, seeds []string
	for _, n := range all {
		n.SecretFile = file
		names = append(names, n.Name)
		seeds = append(seeds, n.Gossip)
	}
	flags := []string{
		"--store=cluster:data", "--store.bootstrap=" + strings.Join(names, ","), "--join=" + strings.Join(seeds, ","),
	}
	for _, n := range all[:2] {
		n.Start(flags...)
	}
	waiting := "waiting for " + all[2].Name + ". To start with fewer than 3 nodes"
	for _, n := range all[:2] {
		n.waitStatus(t, waiting)
		testcluster.Eventually(t, func() error { // the last component that notices the missing store
			if !strings.Contains(n.Log(), "cannot write the node records") {
				return fmt.Errorf("%s has not tried to register yet", n.Name)
			}
			return nil
		})
		if log := n.Log(); !strings.Contains(log, waiting) || regexp.MustCompile(`\t(warn|error)\t`).MatchString(log) {
			t.Errorf("want %q and no warning in the log of %s:\n%s", waiting, n.Name, log)
		}
	}
	all[2].Start(flags...)
	all[2].waitStatus(t, "any one of them may fail. The cluster was created on ")
	all.waitHealthy()
	path, _ := all[0].create(`{"cart":"book"}`)

	check(t, os.WriteFile(file, []byte(secret.New().Encode()), 0o600))
	all[0].waitStatus(t, "secret in the secret file differs from the one in use")
	all[2].Start("--store=cluster:data", "--join="+all[2].Gossip) // it would exit if a seed refused it
	all[2].waitStatus(t, "The nodes have different cluster secrets")

	check(t, os.WriteFile(file, []byte(original.Encode()), 0o600))
	all[2].Start(flags...)
	all[2].waitStatus(t, "All is well.")
	all[2].do(http.MethodGet, path, "", []int{http.StatusOK})
}
