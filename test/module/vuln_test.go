package module

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// The stand-in for go installs a govulncheck that exits with $STATUS.
const fakeInstall = `#!/bin/sh
printf '#!/bin/sh\nexit $STATUS\n' >"$GOBIN/govulncheck" && chmod +x "$GOBIN/govulncheck"
`

func TestReleaseStopsOnlyAtAVulnerability(t *testing.T) {
	release, err := os.ReadFile("../../deploy/package/release.sh")
	if err != nil || !strings.Contains(string(release), "\ndeploy/package/vuln.sh --where-possible\n") {
		t.Errorf("release.sh does not check for vulnerabilities: %v", err)
	}
	tools := t.TempDir()
	if err := os.WriteFile(filepath.Join(tools, "go"), []byte(fakeInstall), 0o700); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		status, flag string
		fails, warns bool
	}{
		{"0", "--where-possible", false, false},
		{"3", "--where-possible", true, false},
		{"1", "--where-possible", false, true},
		{"1", "", true, false},
	} {
		check := exec.Command("../../deploy/package/vuln.sh", c.flag)
		check.Env = append(os.Environ(), "PATH="+tools+":"+os.Getenv("PATH"), "STATUS="+c.status)
		output, err := check.CombinedOutput()
		if (err != nil) != c.fails || strings.Contains(string(output), "unchecked") != c.warns {
			t.Errorf("vuln.sh %s = %v, %q, want %+v", c.flag, err, output, c)
		}
	}
}
