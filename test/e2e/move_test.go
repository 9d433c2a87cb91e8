//go:build e2e

package e2e

import (
	"fmt"
	"path/filepath"

	"klatch/internal/sys/secret"
	"klatch/internal/testkit"
)

// rotateSecret rotates the cluster secret and returns the new fingerprint.
func rotateSecret(n *node) string {
	n.t.Helper()
	file, old := secret.File(filepath.Join(n.t.TempDir(), "new.secret")), n.keyring()[0][0]
	_, err := file.Make()
	check(n.t, err)
	secrets, err := file.Load()
	check(n.t, err)
	for _, step := range [][2]string{{"install", string(file)}, {"use", secrets[0].Fingerprint()}, {"remove", old}} {
		testkit.Eventually(n.t, maxWait, func() error { // the docs allow retrying a step
			if code, _, stderr := n.command("keyring", step[0], step[1]); code != 0 {
				return fmt.Errorf("keyring %s: %s", step[0], stderr)
			}
			return nil
		})
	}
	return secrets[0].Fingerprint()
}
