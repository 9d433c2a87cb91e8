//go:build e2e && linux

package docs

import (
	"fmt"
	"strings"
	"testing"
)

func TestInstallGuideDeploysTheJavaClient(t *testing.T) {
	if !isolated(t) {
		return
	}
	p := open(t, "docs/operations/install.md")
	p.blocks = p.section("Getting the packages")[:1]
	p.usePackages()
	p.sh("cd ../packages && export MAVEN_ARGS=--batch-mode") // offline, Maven refuses even a directory
	repository := p.temp + "/repository"
	forMaven := p.find(p.next("sh"), `(?s)(mkdir maven.*)`)
	p.sh(p.replace(forMaven, "https://maven.example.com/releases", "file://"+repository))
	p.sh(fmt.Sprintf(`! grep -rF --include='*.pom' '${' '%s'`, repository))
	version := strings.TrimSpace(p.sh("cd '" + repository + "/klatch/klatch-spring-boot-starter' && ls -d [0-9]*[0-9]"))

	// This project starts with an empty local repository, and gets only Maven's plugins from the usual one.
	p.enter("elsewhere")
	p.write("settings.xml", `<settings><localRepository>local</localRepository><mirrors><mirror><id>plugins</id>
		<mirrorOf>central</mirrorOf><url>file://${user.home}/.m2/repository</url></mirror></mirrors></settings>`)
	p.write("pom.xml", fmt.Sprintf(`<project><modelVersion>4.0.0</modelVersion>
		<groupId>demo</groupId><artifactId>demo</artifactId><version>1</version>
		<repositories><repository><id>company</id><url>file://%s</url></repository></repositories>
		<dependencies><dependency>
			<groupId>klatch</groupId><artifactId>klatch-spring-boot-starter</artifactId><version>%s</version>
		</dependency><dependency>
			<groupId>klatch</groupId><artifactId>klatch-test</artifactId><version>%[2]s</version>
		</dependency></dependencies></project>`, repository, version))
	p.sh("mkdir -p src/main/java")
	p.write("src/main/java/Demo.java", "class Demo { klatch.client.ClientSettings s; klatch.test.KlatchNode n; }")
	p.sh("mvn -q -s settings.xml org.apache.maven.plugins:maven-compiler-plugin:3.16.0:compile")
	p.sh("test -f target/classes/Demo.class")
	p.sh(`! grep -r 'plugins=$' --include=_remote.repositories local/klatch`) // none has come from the usual repository
}

func TestInstallGuideBuildsTheWheelsFromGit(t *testing.T) {
	if !isolated(t) {
		return
	}
	p := open(t, "docs/operations/install.md")
	p.blocks = p.section("Getting the packages")[1:]
	p.usePackages()
	p.serveRepository()
	p.enter("app")
	p.sh(fmt.Sprintf("'%s/bin/python/bin/python' -m venv .venv && . .venv/bin/activate", p.root))
	p.run(p.next("sh"))
	p.run(`.venv/bin/klatch run --store memory: -- python -c 'import klatch.django; print("ran")' # ran`)
}

// serveRepository makes Git read a copy of the last commit in place of the guide's server.
func (p *page) serveRepository() {
	p.enter("klatch.git")
	p.sh("git init -q -b main . && git -C '" + p.root + "' archive HEAD | tar -x && git add -A")
	p.sh("git -c user.name=test -c user.email=test@example.com commit -qm klatch")
	p.sh(`export GIT_CONFIG_COUNT=1 GIT_CONFIG_KEY_0="url.file://${PWD%/*}/.insteadOf" ` +
		`GIT_CONFIG_VALUE_0=https://git.example.com/you/`)
}

func TestInstallGuideGetsTheGoModuleFromGit(t *testing.T) {
	if !isolated(t) {
		return
	}
	p := open(t, "docs/operations/install.md")
	p.blocks = p.section("Using the Go module from Git")
	p.serveRepository()
	// The dependencies come from the usual module cache.
	p.sh(`export GOPROXY="file://$(go env GOMODCACHE)/cache/download" GONOSUMDB='*' GOFLAGS="$GOFLAGS -modcacherw" ` +
		`GOMODCACHE='` + p.temp + `/modules'`)
	p.enter("counter")
	p.write("main.go", "package main\n\nimport \"klatch\"\n\nfunc main() { klatch.Open(klatch.Config{}) }\n")
	p.sh("go mod init counter")
	// Without -e, go mod tidy needs the modules that the dependencies' tests import, which the cache may lack.
	p.run(p.replace(p.next("sh"), "go mod tidy", "go mod tidy -e"))
	p.wantContains(p.sh("go list -deps -f '{{.Module}}' ."), "=> git.example.com/you/klatch.git v0.0.0-")
}
