//go:build e2e && linux

package docs

import (
	"fmt"
	"runtime"
	"strings"
	"testing"
)

// openWithAllPlatforms is like openForUser, but has a package for each platform of a release. In place of the program,
// each has a script that prints its platform.
func openWithAllPlatforms(t *testing.T, path string) *page {
	p := openForUser(t, path)
	p.blocks = p.blocks[:1]
	p.sh(fmt.Sprintf(`for platform in {linux,darwin}/{amd64,arm64}; do
		mkdir -p ../$platform && touch ../$platform/libraries && set -- "$@" $platform=../$platform
		printf '#!/bin/sh\necho %%s\n' $platform >../$platform/klatch
	done
	PYTHONPATH='%s/clients/server' python3 -B '%[1]s/deploy/package/servers.py' ../packages ../maven "$@"`, p.root))
	return p
}

// wantOneError runs a command that must fail, and print only one line.
func (p *page) wantOneError(command, want string) {
	p.Helper()
	if got := p.sh("! " + command + " 2>&1"); strings.Count(got, "\n") != 1 || !strings.Contains(got, want) {
		p.Errorf("%s printed %q, want one line with %q", command, got, want)
	}
}

func TestInstallWithNpmSelectsThePlatform(t *testing.T) {
	if !isolated(t) {
		return
	}
	p := openWithAllPlatforms(t, "docs/frameworks/express.md")
	p.install()
	p.run("klatch # linux/" + runtime.GOARCH)
	p.run("ls -d node_modules/klatch-server-* | wc -l # 1")

	const on = `node --import 'data:text/javascript,Object.defineProperty(process, "platform", {value: "%s"})' ` +
		"node_modules/.bin/klatch"
	p.wantOneError(fmt.Sprintf(on, "win32"), "there is no klatch for win32")
	p.wantOneError(fmt.Sprintf(on, "darwin"), "is missing: install the dependencies on this platform")
	p.wantOneError(`node --import 'data:text/javascript,delete process.execve' node_modules/.bin/klatch`,
		"needs Node.js 26")
	for _, c := range []struct{ damage, want string }{
		{"truncate -s 0", "cannot start the program"},
		{"chmod -x", "is not executable"},
	} {
		p.sh(c.damage + " node_modules/klatch-server-*/klatch")
		p.wantOneError("node_modules/.bin/klatch", c.want)
	}
}

func TestInstallWithPipSelectsThePlatform(t *testing.T) {
	if !isolated(t) {
		return
	}
	p := openWithAllPlatforms(t, "docs/frameworks/flask.md")
	p.install()
	p.run("klatch # linux/" + runtime.GOARCH)

	build := fmt.Sprintf(`PYTHONPATH='%s/clients/server' python3 -B -c `, p.root) +
		`'import sys, wheel_backend; sys.platform = "%s"; wheel_backend.build_wheel(".")'`
	p.wantOneError(fmt.Sprintf(build, "win32"), "there is no klatch for win32")
	p.wantOneError(fmt.Sprintf(build, "linux"), "needs Go 1.27")
}
