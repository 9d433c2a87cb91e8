//go:build e2e && linux

package docs

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"
)

// openForUser is like openQuickStart, for a reader who has neither Go nor a checkout, but only the files of make dist.
// The shell is in an empty folder.
func openForUser(t *testing.T, path string) *page {
	p := openQuickStart(t, path)
	p.usePackages()
	p.enter("programs")
	p.sh(fmt.Sprintf("ln -s '%s/bin/python/bin/python3' .", p.root))
	programs := filepath.Join(p.temp, "programs")
	for _, dir := range filepath.SplitList(os.Getenv("PATH")) {
		entries, _ := os.ReadDir(dir) // it may not exist
		for _, entry := range entries {
			if name := entry.Name(); !slices.Contains([]string{"go", "gofmt", "klatch"}, name) {
				_ = os.Symlink(filepath.Join(dir, name), filepath.Join(programs, name)) // the first one wins
			}
		}
	}
	p.sh("export PATH=$PWD && ! command -v go klatch")
	p.enter("app")
	p.began = time.Now()
	return p
}

// usePackages copies the files of make dist to the folder packages. There is no network here, so pip, npm and Maven get
// other projects' packages from the downloads of make tools.
func (p *page) usePackages() {
	if err := os.CopyFS(p.temp+"/packages", os.DirFS(p.root+"/bin/dist")); err != nil {
		p.Fatalf("%v: run make dist", err)
	}
	downloads := p.root + "/bin/quickstart"
	p.sh(fmt.Sprintf("export PIP_NO_INDEX=1 PIP_FIND_LINKS='%s/wheels' PIP_DISABLE_PIP_VERSION_CHECK=1", downloads))
	p.sh(fmt.Sprintf("export npm_config_offline=true npm_config_audit=false npm_config_cache='%s/npm'", downloads))
	// In the namespace, Java takes every user for root.
	p.sh(`test -w ~root || MAVEN_OPTS+=" -Duser.home=$HOME"`)
	p.sh(`export MAVEN_OPTS="-XX:TieredStopAtLevel=1 $MAVEN_OPTS" MAVEN_ARGS="--batch-mode --offline"`)
}

// install runs a quick start's first block.
func (p *page) install() {
	p.Helper()
	script := strings.ReplaceAll(p.next("sh"), "linux-amd64", "linux-"+runtime.GOARCH)
	p.run(p.replace(script, "/path/to/packages", p.temp+"/packages"))
}

// runAndRestart runs the block that starts the application and visits it, and then checks that the session survives.
func (p *page) runAndRestart() {
	p.Helper()
	p.run(p.next("sh"))
	p.Logf("from the empty folder to the second visit: %v", time.Since(p.began).Round(100*time.Millisecond))
	p.restart()
	p.visit(3)
}

// provokeConflict saves the test in the page's section Tests, which wants a 409, and runs it. The test must then fail
// without the request of the other tab, which is on the line that contains otherTab.
func (p *page) provokeConflict(language, name, otherTab string) {
	p.Helper()
	p.save(language, name)
	command := strings.TrimSpace(p.next("sh"))
	p.blocks = nil // the tests without a node
	p.run(command)
	lines := strings.Split(p.sh("cat "+name), "\n")
	lines = slices.DeleteFunc(lines, func(line string) bool { return strings.Contains(line, otherTab) })
	p.write(name, strings.Join(lines, "\n"))
	p.wantContains(strings.ToLower(p.sh("! "+command+" 2>&1")), "assert")
	p.sh("rm " + name)
}
