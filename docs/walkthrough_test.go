package docs

import (
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestWalkthroughNamesRealFunctionsAndEntersEachPackageOnce(t *testing.T) {
	_, walkthrough, _ := strings.Cut(read(t, "design/architecture.md"), "## Code walkthrough")
	paths := strings.Split(walkthrough, "\n### ")[1:]
	if len(paths) != 4 {
		t.Fatalf("the walkthrough has %d paths, want 4", len(paths))
	}
	row := regexp.MustCompile("(?m)^\\| `(.+?)` \\| `(.+?)` \\|")
	for _, text := range paths {
		title, _, _ := strings.Cut(text, "\n")
		var entered []string
		for _, step := range row.FindAllStringSubmatch(text, -1) {
			file, function := step[1], step[2]
			if !regexp.MustCompile(`(?m)^func (\(.+?\) )?` + function + `\(`).MatchString(read(t, "../"+file)) {
				t.Errorf("%s: %s has no function %s", title, file, function)
			}
			entered = append(entered, path.Dir(file))
		}
		entered = slices.Compact(entered)
		distinct := slices.Compact(slices.Sorted(slices.Values(entered)))
		if len(entered) == 0 || len(distinct) != len(entered) {
			t.Errorf("%s enters the packages %q, want each once", title, entered)
		}
	}
}
