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
	// A comment may name a heading in words: "Saving" of PAGE, "Saving" in PAGE, or PAGE, under "Saving".
	headingBefore = regexp.MustCompile(`"(?P<heading>[^"\n]+)" (?:of|in) (?P<page>docs/[\w/-]+\.md)`)
	headingAfter  = regexp.MustCompile(`(?P<page>docs/[\w/-]+\.md)[\w ,]* under "(?P<heading>[^"\n]+)"`)
)

// TestLinksResolve checks the target and the anchor of every relative link in the repository's Markdown files.
func TestLinksResolve(t *testing.T) {
	t.Chdir("..")
	checked := 0
	for _, path := range files(t) {
		if filepath.Ext(path) != ".md" {
			continue
		}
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

// TestPathsInSourcesResolve checks the pages and headings that comments, error messages, scripts and alert rules refer
// to, in files of every kind.
func TestPathsInSourcesResolve(t *testing.T) {
	t.Chdir("..")
	checked := map[string]int{}
	for _, path := range files(t) {
		if filepath.Ext(path) == ".md" {
			continue
		}
		for _, target := range citations(read(t, path)) {
			checkTarget(t, path, target)
			checked[filepath.Ext(path)]++
		}
	}
	for _, extension := range []string{".go", ".java", ".js", ".py", ".sh", ".yml"} {
		if checked[extension] == 0 {
			t.Errorf("checked 0 paths in %s files, want at least one", extension)
		}
	}
}

// citations returns the files of the manual that source refers to, each with its anchor if it has one.
func citations(source string) []string {
	if !strings.Contains(source, "docs/") {
		return nil
	}
	targets := docsPath.FindAllString(source, -1)
	for _, pattern := range []*regexp.Regexp{headingBefore, headingAfter} {
		for _, match := range pattern.FindAllStringSubmatch(source, -1) {
			page := match[pattern.SubexpIndex("page")]
			targets = append(targets, page+"#"+anchorOf(match[pattern.SubexpIndex("heading")]))
		}
	}
	return targets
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
		names[anchorOf(match[1])] = true
	}
	return names
}

func anchorOf(title string) string {
	return strings.ReplaceAll(noAnchor.ReplaceAllString(strings.ToLower(title), ""), " ", "-")
}

// files lists the source files below the working directory.
func files(t *testing.T) []string {
	t.Helper()
	generated := []string{
		".git", ".mypy_cache", ".ruff_cache", ".venv", "__pycache__", "bin", "build", "klatch-data", "node_modules",
		"target",
	}
	var paths []string
	err := filepath.WalkDir(".", func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if entry.IsDir() && slices.Contains(generated, entry.Name()) {
			return fs.SkipDir
		}
		if entry.Type().IsRegular() {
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
