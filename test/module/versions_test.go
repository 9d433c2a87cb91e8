package module

import (
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// requirements returns the version of each module that a go.mod file requires.
func requirements(t *testing.T, file string) map[string]string {
	t.Helper()
	versions := map[string]string{}
	for _, line := range matches(t, file, `^(?:\t|require )(\S+ v\S+)`) {
		path, version, _ := strings.Cut(line, " ")
		versions[path] = version
	}
	return versions
}

// nestedModules returns the directories of all modules but the main one, relative to the root.
func nestedModules(t *testing.T) (dirs []string) {
	t.Helper()
	for _, pattern := range []string{"*/go.mod", "*/*/go.mod"} {
		files, err := fs.Glob(os.DirFS(root), pattern)
		if err != nil || len(files) == 0 {
			t.Fatalf("Glob(%s) = %v, %v, want some files", pattern, files, err)
		}
		for _, file := range files {
			if !under(file, "bin") {
				dirs = append(dirs, path.Dir(file))
			}
		}
	}
	return dirs
}

// With equal versions, the nested modules test what ships, and each dependency is compiled once.
func TestNestedModulesRequireTheShippedVersions(t *testing.T) {
	nested := nestedModules(t)
	for _, shipped := range append([]string{"."}, nested...) {
		if shipped != "." && !under(shipped, "session") {
			continue
		}
		source := path.Join(shipped, "go.mod")
		name, wanted := matches(t, source, `^module (\S+)`)[0], requirements(t, source)
		if len(wanted) == 0 {
			t.Fatalf("found no requirements in %s, want some", source)
		}
		for _, dir := range nested {
			versions := requirements(t, path.Join(dir, "go.mod"))
			if shipped != "." && versions[name] == "" {
				continue
			}
			for module, got := range versions {
				if want, ok := wanted[module]; ok && got != want {
					t.Errorf("%s requires %s %s, want %s as in %s; run go get and go mod tidy",
						dir, module, got, want, source)
				}
			}
		}
	}
}

// All that RELEASING.md publishes, and the instructions that install it, have the changelog's newest version.
func TestReleaseVersionsAgree(t *testing.T) {
	const version = `(\d+\.\d+\.\d+)`
	want := matches(t, "CHANGELOG.md", `^## `+version)[0]
	const jar = `klatch-(?:tomcat|glassfish|spring-boot-starter|test|server-linux-amd64)` +
		`(?:[-:]|</artifactId>\s*<version>)`
	const pom = `<artifactId>klatch-[\w-]+</artifactId>\s*<version>`
	prefixes := map[string]string{
		"clients/java/pom.xml":              pom,
		"clients/java/glassfish/pom.xml":    pom,
		"clients/java/starter/pom.xml":      pom,
		"clients/java/testing/pom.xml":      pom,
		"clients/server/pyproject.toml":     `^version = "`,
		"clients/java/tomcat/pom.xml":       pom,
		"clients/node/package.json":         `^  "version": "`,
		"clients/python/pyproject.toml":     `^version = "`,
		"cmd/klatch/version.go":             `^var release = "v`,
		"deploy/helm/klatch/Chart.yaml":     `^(?:version|appVersion): `,
		"docs/frameworks/glassfish.md":      jar,
		"docs/frameworks/spring-boot.md":    jar,
		"docs/frameworks/spring-session.md": jar,
		"docs/frameworks/tomcat.md":         jar,
		"docs/operations/production.md":     jar,
		"examples/tomcat/README.md":         jar,
		"examples/tomcat/pom.xml":           jar,
	}
	module := matches(t, "go.mod", `^module (\S+)`)[0]
	for _, dir := range nestedModules(t) {
		prefixes[path.Join(dir, "go.mod")] = `\s` + regexp.QuoteMeta(module) + ` v`
	}
	for file, prefix := range prefixes {
		found := matches(t, file, prefix+version)
		if len(found) == 0 {
			t.Errorf("%s has no version, want %s", file, want)
		}
		for _, got := range found {
			if got != want {
				t.Errorf("%s has version %s, want %s as in CHANGELOG.md", file, got, want)
			}
		}
	}
}

func TestBuildsStateTheReleaseWithOrWithoutATag(t *testing.T) {
	release := "v" + matches(t, "CHANGELOG.md", `^## (\d+\.\d+\.\d+)`)[0]
	outer := t.TempDir()
	dir := filepath.Join(outer, "source")
	copySource(t, root, dir)
	const commit = "git -c user.name=test -c user.email=test@example.org commit -qa --allow-empty -m test"
	for _, step := range []struct{ name, command, suffix string }{
		{"an archive", "true", ""},
		{"an archive in another repository", "(cd .. && git init -q && " + commit + " && git tag v9.9.9)", ""},
		{"a checkout without tags", "git init -q && git add Makefile && " + commit, `\+1\.g[0-9a-f]+`},
		{"the tag", "git tag " + release, ""},
		{"a changed file", "echo >> Makefile", `\+1\.g[0-9a-f]+\.dirty`},
		{"a later commit", commit, `\+2\.g[0-9a-f]+`},
	} {
		cmd := exec.CommandContext(t.Context(), "sh", "-ec",
			"chmod +x deploy/package/version.sh && "+step.command+" && make --dry-run build")
		cmd.Dir = dir
		cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + outer}
		out, err := cmd.CombinedOutput()
		want := `main\.release=` + regexp.QuoteMeta(release) + step.suffix + `"`
		if err != nil || !regexp.MustCompile(want).Match(out) {
			t.Errorf("make build in %s = %s, %v; want %s in it", step.name, out, err, want)
		}
	}
}
