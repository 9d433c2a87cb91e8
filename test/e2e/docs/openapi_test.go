//go:build e2e && linux

package docs

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"klatch/internal/testkit/testcluster"
)

// The specification must pass a linter, and a client generated from it must compile and work.
func TestOpenAPIClientUsesASession(t *testing.T) {
	t.Parallel()
	node := testcluster.New(t, 1)[0]
	node.Start("--store", "memory:")

	dir := t.TempDir()
	check(t, os.Symlink(testcluster.Binary(t, "openapi/node_modules"), filepath.Join(dir, "node_modules")))
	check(t, os.WriteFile(filepath.Join(dir, "client.mts"), []byte(readFile(t, "testdata/client.mts")), 0o600))
	run := func(program string, args ...string) {
		cmd := exec.Command(program, args...)
		cmd.Dir = dir
		cmd.Env = append(cmd.Environ(), "REDOCLY_TELEMETRY=off", "REDOCLY_SUPPRESS_UPDATE_NOTICE=true")
		testcluster.Output(t, cmd)
	}
	spec := filepath.Join(testcluster.Root(t), "docs/openapi.yaml")
	run("node_modules/.bin/redocly", "lint", "--format", "stylish", "--skip-rule", "operation-4xx-response", spec)
	run("node_modules/.bin/openapi-typescript", spec, "-o", "schema.d.ts")
	run("node_modules/.bin/tsc", "--strict", "--skipLibCheck", "--module", "nodenext", "--target", "es2022",
		"client.mts")

	node.WaitReady()
	run("node", "--eval", "import('./client.mjs').then(c => c.useSession(process.argv[1]))", "http://"+node.API)
}
