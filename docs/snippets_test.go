package docs

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestGuideSnippetsAreCompiled(t *testing.T) {
	const guide = "frameworks/go.md"
	checkSnippets(t, section(t, guide, "## In production")+section(t, guide, "## Tests without a node"),
		"../session/example_guide_test.go", "../server/example_test.go", "../klatchtest/klatchtest_test.go")
	checkSnippets(t, section(t, guide, "## Documents"), "../example_test.go")
	checkSnippets(t, section(t, guide, "### Users and devices"), "../session/example_devices_test.go")
	checkSnippets(t, section(t, "frameworks/go-adapters.md", "### gin-contrib/sessions"),
		"../test/routers/gincontrib/gincontrib_test.go")
}

// section returns a page's text from heading to the next heading of the second level.
func section(t *testing.T, path, heading string) string {
	t.Helper()
	_, text, found := strings.Cut(read(t, path), "\n"+heading+"\n")
	if !found {
		t.Fatalf("%s has no heading %q", path, heading)
	}
	text, _, _ = strings.Cut(text, "\n## ")
	return text
}

// TestRefresh in test/applications runs these files against an OAuth provider.
func TestRefreshRecipesAreTested(t *testing.T) {
	recipe := regexp.MustCompile("(?s)# Refreshing OAuth tokens\n.*?```\\w+\n(?:from klatch[^\n]*\n+)?(.*?)```")
	for guide, source := range map[string]string{
		"frameworks/go.md":          "../test/applications/go/oauth.go",
		"frameworks/spring-boot.md": "../test/applications/spring/OAuth.java",
		"frameworks/django.md":      "../test/applications/django/app.py",
		"frameworks/flask.md":       "../test/applications/flask/app.py",
		"frameworks/fastapi.md":     "../test/applications/fastapi/app.py",
		"frameworks/express.md":     "../test/applications/express/oauth.cjs",
	} {
		code := read(t, source)
		if strings.HasSuffix(source, ".java") {
			code = strings.ReplaceAll(code, "\n    ", "\n") // the beans are in a nested class
		}
		if strings.HasSuffix(source, ".py") {
			code += read(t, "../test/applications/python/oauth.py")
		}
		missing := func(function string) bool { return !strings.Contains(code, function) }
		match := recipe.FindStringSubmatch(read(t, guide))
		if match == nil || slices.ContainsFunc(strings.Split(match[1], "\n\n\n"), missing) {
			t.Errorf("%s lacks the recipe in %s", guide, source)
		}
	}
}

func TestGatewayRecipeIsTested(t *testing.T) {
	const guide, source = "frameworks/spring-session.md", "../test/applications/spring-session/reactive/Gateway.java"
	match := regexp.MustCompile("(?s)`TokenRelay`.*?```java\n(.*?)```").FindStringSubmatch(read(t, guide))
	if match == nil || !strings.Contains(strings.ReplaceAll(read(t, source), "\n  ", "\n"), match[1]) {
		t.Errorf("%s lacks the recipe in %s", guide, source)
	}
}

// checkSnippets reports each block of Go code in markdown that none of the source files contains.
func checkSnippets(t *testing.T, markdown string, sources ...string) {
	t.Helper()
	squeeze := func(code string) string { return strings.Join(strings.Fields(code), " ") }
	var compiled strings.Builder
	for _, path := range sources {
		compiled.WriteString(squeeze(read(t, path)))
	}
	snippets := regexp.MustCompile("(?s)```go\n(.*?)```").FindAllStringSubmatch(markdown, -1)
	if len(snippets) == 0 {
		t.Fatalf("found no snippets for %s", sources)
	}
	for _, snippet := range snippets {
		if !strings.Contains(compiled.String(), squeeze(snippet[1])) {
			t.Errorf("no example contains this snippet:\n%s", snippet[1])
		}
	}
}
