package module

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// matches returns the first submatch of every match of pattern in a repository file.
func matches(t *testing.T, file, pattern string) (found []string) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(root, file))
	if err != nil {
		t.Fatal(err)
	}
	for _, match := range regexp.MustCompile("(?m)"+pattern).FindAllSubmatch(text, -1) {
		found = append(found, string(match[1]))
	}
	return found
}

func TestMakeToolsIsTheOnlyInstaller(t *testing.T) {
	// npm run and npm test install nothing.
	const installer = `^([^#\n]*\b(?:(?:sudo|apt-get|debootstrap|npx|pip3?|micromamba) [a-z"$-]|npm [a-qsu-z"$-]).*)`
	if len(matches(t, "test/tools.sh", installer)) == 0 {
		t.Fatal("the pattern does not match test/tools.sh")
	}
	scripts, err := exec.CommandContext(t.Context(), "find", "../../deploy", "../../internal", "../../test",
		"-name", "node_modules", "-prune", "-o", "(", "-name", "*.sh", "-o", "-name", "*.mk", ")",
		"!", "-name", "tools.sh", "-print").Output()
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range append(strings.Fields(string(scripts)), "Makefile", ".ci/run", ".ci/full", ".ci/steps.sh") {
		file := strings.TrimPrefix(path, "../../")
		for _, line := range matches(t, file, installer) {
			if strings.HasPrefix(line, "npm pack ") || strings.Contains(line, "pip -q wheel --no-index ") {
				continue // these only write an archive
			}
			t.Errorf("%s calls sudo or a package manager; only make tools may: %s", file, strings.TrimSpace(line))
		}
	}
}
