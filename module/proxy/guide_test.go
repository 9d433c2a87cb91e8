package proxy

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"klatch/internal/testkit"
)

// guideBlocks returns the code blocks of the guide in the given language.
func guideBlocks(t *testing.T, language string) (blocks []string) {
	t.Helper()
	text, err := os.ReadFile("../../docs/modules/http-cache.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, match := range regexp.MustCompile("(?s)```"+language+"\n(.*?)```").FindAllStringSubmatch(string(text), -1) {
		blocks = append(blocks, match[1])
	}
	if blocks == nil {
		t.Fatalf("found no %s blocks", language)
	}
	return blocks
}

func TestGuideSettingsAreValid(t *testing.T) {
	for _, block := range guideBlocks(t, "yaml") {
		if !strings.HasPrefix(block, "proxy.listen:") {
			block += "proxy.listen: 127.0.0.1:8080\norigin.url: http://127.0.0.1:3000\n"
		}
		if _, err := printConfig(fileWith(t, block)); err != nil {
			t.Errorf("%v in:\n%s", err, block)
		}
	}
}

func TestGuideVCLCompiles(t *testing.T) {
	testkit.Integration(t)
	varnishd := testkit.Program(t, "varnishd", "/usr/sbin")
	path := fileWith(t, "vcl 4.1;\n"+strings.Join(guideBlocks(t, "vcl"), ""))
	output, err := exec.CommandContext(t.Context(), varnishd, "-j", "none", "-n", t.TempDir(), "-C", "-f", path).
		CombinedOutput()
	if err != nil {
		t.Errorf("varnishd: %v\n%.2000s", err, output)
	}
}
