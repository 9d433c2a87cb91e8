package docs

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	codeBlock = regexp.MustCompile("(?ms)^\\s*```.*?^\\s*```")
	link      = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	heading   = regexp.MustCompile(`(?m)^#+ (.*)$`)
	noAnchor  = regexp.MustCompile(`[^\pL\pN_\- ]`)
	docsPath  = regexp.MustCompile(`\bdocs/[\w/-]+\.(?:md|yaml|svg|webp)(?:#[\w-]+)?`)
)

// TestLinksResolve checks the target and the anchor of every relative link in the repository's Markdown files.
func TestLinksResolve(t *testing.T) {
	t.Chdir("..")
	checked := 0
	for _, path := range files(t, ".md") {
		for _, match := range link.FindAllStringSubmatch(prose(t, path), -1) {
			target := match[1]
			if strings.Contains(target, ":") {
				continue // an absolute URL
			}
			if strings.HasPrefix(target, "#") {
				target = filepath.Base(path) + target
			}
			checkTarget(t, path, filepath.Join(filepath.Dir(path), target))
			checked++
		}
	}
	if checked == 0 {
		t.Error("checked 0 links, want at least one")
	}
}

// TestPathsInSourcesResolve checks the pages that comments, error messages, scripts and alert rules refer to.
func TestPathsInSourcesResolve(t *testing.T) {
	t.Chdir("..")
	checked := 0
	for _, path := range files(t, "", ".go", ".sh", ".yml", ".yaml", ".mjs", ".conf", ".example", ".gnuplot") {
		for _, target := range docsPath.FindAllString(read(t, path), -1) {
			checkTarget(t, path, target)
			checked++
		}
	}
	if checked == 0 {
		t.Error("checked 0 paths, want at least one")
	}
}

// checkTarget reports an error unless target, a path with an optional anchor, exists.
func checkTarget(t *testing.T, source, target string) {
	t.Helper()
	file, anchor, _ := strings.Cut(target, "#")
	if _, err := os.Stat(file); err != nil {
		t.Errorf("%s refers to %s: %v", source, target, err)
	} else if anchor != "" && filepath.Ext(file) == ".md" && !anchors(prose(t, file))[anchor] {
		t.Errorf("%s refers to %s: no such heading", source, target)
	}
}

// anchors returns the anchors that GitHub generates for the headings in text.
func anchors(text string) map[string]bool {
	names := map[string]bool{}
	for _, match := range heading.FindAllStringSubmatch(text, -1) {
		names[strings.ReplaceAll(noAnchor.ReplaceAllString(strings.ToLower(match[1]), ""), " ", "-")] = true
	}
	return names
}

// files lists the source files below the working directory that have one of the extensions.
func files(t *testing.T, extensions ...string) []string {
	t.Helper()
	generated := []string{".git", "bin", "klatch-data", "node_modules"}
	var paths []string
	err := filepath.WalkDir(".", func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if entry.IsDir() && slices.Contains(generated, entry.Name()) {
			return fs.SkipDir
		}
		if entry.Type().IsRegular() && slices.Contains(extensions, filepath.Ext(path)) {
			paths = append(paths, path)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return paths
}

// prose returns a Markdown file without its code blocks.
func prose(t *testing.T, path string) string {
	t.Helper()
	return codeBlock.ReplaceAllString(read(t, path), "")
}

func read(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
