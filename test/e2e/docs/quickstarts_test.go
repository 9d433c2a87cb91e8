//go:build e2e && linux

package docs

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"klatch/internal/testkit"
	"klatch/internal/testkit/pgtest"
)

func TestEveryQuickStartHasATest(t *testing.T) {
	source, err := os.ReadFile("quickstarts_test.go")
	check(t, err)
	paths, err := filepath.Glob("../../../docs/getting-started/*.md")
	if len(paths) == 0 {
		t.Fatalf("Glob() = %v, %v, want some pages", paths, err)
	}
	for _, path := range paths {
		call := fmt.Sprintf("open(t, %q)", strings.TrimPrefix(path, "../../../"))
		if !strings.Contains(string(source), call) {
			t.Errorf("no test calls %s", call)
		}
	}
}

func TestQuickStartReadme(t *testing.T) {
	if !isolated(t) {
		return
	}
	p := open(t, "README.md")
	p.next("") // the diagram

	p.address = p.find(p.text, `console at <http://(.+?)>`)
	p.serve(p.next("sh"))
	p.await(func() error {
		if !strings.Contains(p.shell.Log(), p.address) {
			return errors.New("the demo has not printed its URLs")
		}
		return nil
	})
	const browse = "curl -fsSL -H 'Accept: text/html' http://"
	p.wantContains(p.sh(browse+p.find(p.shell.Log(), `http://([\d.:]+)`)), "Pull the plug")
	p.wantContains(p.sh(browse+p.address), "Overview")
	p.sh("kill -INT %1; wait") // Ctrl-C

	p.skip("make test", "it is a step of CI")
	p.wantContains(readFile(t, p.root+"/.ci/run"), "\nmake test ")

	// The Go snippet is the body of the program that TestQuickStartGo runs.
	body := strings.ReplaceAll("\n"+p.next("go"), "\n", "\n\t")
	body = strings.ReplaceAll(strings.TrimSuffix(body, "\t"), "\n\t\n", "\n\n")
	p.wantContains(readFile(t, p.root+"/docs/getting-started/go.md"), "func main() {"+body+"}\n")

	// The commands in the table of use cases. One that starts with a flag extends the previous command.
	p.sh("export PATH=$PWD/bin:$PATH")
	var command string
	for _, span := range regexp.MustCompile("(?m)^\\| \\[.*?`((?:klatch |--).+?)`").FindAllStringSubmatch(p.text, -1) {
		if strings.HasPrefix(span[1], "--") {
			command += " " + span[1]
		} else {
			command = span[1]
		}
		if strings.HasPrefix(command, "klatch serve") {
			p.stop()
			command += " &"
		}
		p.run(command)
		command = strings.TrimSuffix(command, " &")
	}
	p.wantContains(p.sh("klatch tenant list"), "shop.example")
}

func TestQuickStartFirstCluster(t *testing.T) {
	if !isolated(t) {
		return
	}
	p := open(t, "docs/getting-started/first-cluster.md")
	p.run(p.replace(p.next("sh"), "/tmp/first", p.temp+"/first"))
	p.sh("test -d klatch-data")

	cookie := p.find(p.run(p.next("sh"))[0], `Klatch-Set-Cookie: klatch=([^;]+)`)
	script := p.next("sh")
	got := p.run(p.replace(script, p.find(script, `COOKIE=(.*)`), "'"+cookie+"'"))
	p.wantContains(got[1], `"cart":[]`)
	p.wantContains(got[2], `"cart":["book"]`)

	p.run(p.next("sh")) // two more nodes
	got = p.run(p.next("sh"))
	p.wantContains(got[0], "n1", "n2", "n3")
	p.wantContains(got[1], `"cart":["book"]`)

	got = p.run(p.next("sh")) // kills n1
	p.wantContains(got[1], `"cart":["book"]`)
	p.wantContains(got[2], `"cart":["book","pen"]`)
	p.run(p.next("sh")) // restarts n1
	p.wantContains(p.sh("klatch members"), "n1", "n2", "n3")

	p.run(p.next("sh")) // drains all nodes
	p.sh("wait")
}

// This test stays in the host's network, because go mod tidy may need the module proxy. It replaces the port instead.
func TestQuickStartGo(t *testing.T) {
	t.Parallel()
	pgtest.Require(t)
	p := open(t, "docs/getting-started/go.md")
	p.enter("counter")
	p.sh(fmt.Sprintf("ln -s '%s' ../klatch", p.root))
	program := p.next("go")
	saveProgram := func() {
		p.address = testkit.ReserveAddress(t)
		p.write("main.go", p.replace(program, ":8080", p.address))
	}
	saveProgram()
	p.serve(p.next("sh"))
	p.visit(1)
	p.visit(2)
	p.restart()
	p.visit(3)

	server, err := pgtest.Start()
	check(t, err)
	t.Cleanup(server.Close)
	url, user, err := server.Database()
	check(t, err)
	driver, opening, _ := strings.Cut(p.next("go"), "\n\n")
	opening = p.replace(opening, "postgres://app:PASSWORD@db1/shop", url+"&user="+user)
	program = p.replace(program, "node, err := klatch.Open(klatch.Config{})", opening)
	program = p.replace(program, "func main", driver+"\n\nfunc main")
	for instance := 1; instance <= 2; instance++ {
		saveProgram()
		p.serve("go mod tidy\ngo run .")
		p.visit(instance)
	}
}

func TestQuickStartNodeJS(t *testing.T) {
	if !isolated(t) {
		return
	}
	p := open(t, "docs/getting-started/nodejs.md")
	p.serve(p.next("sh"))
	p.enter("app")
	// Instead of downloading the packages, check that make tools has installed the same major versions.
	p.sh(fmt.Sprintf("ln -s '%s/bin/quickstart/node_modules' .", p.root))
	for dependency := range strings.FieldsSeq(p.find(p.next("sh"), `^npm install (.+)\n$`)) {
		name, major, _ := strings.Cut(dependency, "@")
		p.wantContains(p.sh("cat node_modules/"+name+"/package.json"), `"version": "`+major+".")
	}
	p.save("js", "app.mjs")
	p.run(p.next("sh"))
	p.restart()
	p.visit(3)
}

func TestQuickStartPHP(t *testing.T) {
	if !isolated(t) {
		return
	}
	p := open(t, "docs/getting-started/php.md")
	p.serve(p.next("sh"))
	p.enter("app")
	p.save("php", "index.php")
	p.run(p.next("sh"))
	p.restart()
	p.visit(3)
}

// djangoSession stores a session with the settings on the page, and reads it back.
const djangoSession = `import django
from django.conf import settings
from importlib import import_module

django.setup()
Session = import_module(settings.SESSION_ENGINE).SessionStore
session = Session()
session["visits"] = 1
session.save()
print(Session(session.session_key)["visits"])
`

func TestQuickStartPython(t *testing.T) {
	if !isolated(t) {
		return
	}
	p := open(t, "docs/getting-started/python.md")
	p.serve(p.next("sh"))
	p.enter("app")
	// Instead of downloading the packages, use those of Debian's Python, which make tools has installed.
	p.sh("export PATH=/usr/bin:$PATH")
	for name := range strings.FieldsSeq(p.find(p.next("sh"), `^pip install (.+)\n$`)) {
		p.sh(fmt.Sprintf(`python3 -c 'import importlib.metadata as m; m.version("%s")'`, name))
	}
	p.save("python", "app.py")
	p.run(p.next("sh"))
	p.restart()
	p.visit(3)

	settings := p.next("python")
	if strings.HasPrefix(p.sh("python3 -m django --version"), "3.") {
		older := p.find(p.text, "On older versions.*`(.+?)`")
		settings = p.replace(settings, "django.core.cache.backends.redis.RedisCache", older)
	}
	p.write("settings.py", settings+"SECRET_KEY = 'test'\n")
	p.write("use.py", djangoSession)
	p.run("DJANGO_SETTINGS_MODULE=settings python3 use.py # 1")
	p.wantContains(p.sh("redis-cli -p 6380 keys '*'"), "django.contrib.sessions")
}

func TestQuickStartJava(t *testing.T) {
	if !isolated(t) {
		return
	}
	p := open(t, "docs/getting-started/java.md")
	p.serve(p.next("sh"))
	p.enter("app")
	p.save("java", "Counter.java")
	p.run(p.next("sh"))
	p.restart()
	p.visit(3)
}

func TestQuickStartDockerComposeIsNotRun(t *testing.T) {
	const reason = "it needs a Docker engine; make compose-test takes the same steps"
	p := open(t, "docs/getting-started/docker-compose.md")
	p.skip("docker compose up\n", reason)
	p.skip("docker compose exec klatch1 /klatch token show", reason)
	p.skip("docker compose stop klatch2\n", reason)
}
