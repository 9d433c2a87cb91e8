package docs

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

func TestGuideSnippetsAreCompiled(t *testing.T) {
	read := func(path string) string {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	squeeze := func(code string) string { return strings.Join(strings.Fields(code), " ") }
	compiled := squeeze(read("../session/example_guide_test.go") + read("../server/example_test.go") +
		read("../klatchtest/klatchtest_test.go"))
	snippets := regexp.MustCompile("(?s)```go\n(.*?)```").FindAllStringSubmatch(read("how-to/go-applications.md"), -1)
	if len(snippets) == 0 {
		t.Fatal("found no snippets")
	}
	for _, snippet := range snippets {
		if !strings.Contains(compiled, squeeze(snippet[1])) {
			t.Errorf("no example contains this snippet:\n%s", snippet[1])
		}
	}
}
