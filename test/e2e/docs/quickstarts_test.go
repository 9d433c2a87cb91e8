//go:build e2e && linux

package docs

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"klatch/internal/testkit"
	"klatch/internal/testkit/pgtest"
	"klatch/internal/testkit/testcluster"
)

func TestEveryQuickStartHasATest(t *testing.T) {
	source, err := os.ReadFile("quickstarts_test.go")
	check(t, err)
	paths, err := filepath.Glob("../../../docs/*/*.md")
	check(t, err)
	paths = slices.DeleteFunc(paths, func(path string) bool {
		return !strings.Contains(readFile(t, path), "# Quick start")
	})
	if len(paths) == 0 {
		t.Fatal("found no quick start, want some")
	}
	for _, path := range paths {
		arguments := fmt.Sprintf("(t, %q)", strings.TrimPrefix(path, "../../../"))
		if !strings.Contains(string(source), arguments) {
			t.Errorf("no test calls open%s", arguments)
		}
	}
}

// openQuickStart is like open, but keeps only the blocks of the page's quick start.
func openQuickStart(t *testing.T, path string) *page {
	p := open(t, path)
	p.blocks = p.section("Quick start")
	return p
}

func TestQuickStartReadme(t *testing.T) {
	if !isolated(t) {
		return
	}
	p := open(t, "README.md")

	// The installation and the settings are those that TestQuickStartDjango uses.
	django := readFile(t, p.root+"/docs/frameworks/django.md")
	p.wantContains(django, p.next("sh"))
	p.wantContains(django, p.next("python"))
	p.skip("klatch run -- gunicorn", "make test-run and the frameworks' quick starts run such commands")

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
	p.wantContains(readFile(t, p.root+"/.ci/run"), "\nstep test make test ")

	// The Go snippet is the body of the program that TestQuickStartGo runs.
	body := strings.ReplaceAll("\n"+p.next("go"), "\n", "\n\t")
	body = strings.ReplaceAll(strings.TrimSuffix(body, "\t"), "\n\t\n", "\n\n")
	p.wantContains(readFile(t, p.root+"/docs/frameworks/go.md"), "func main() {"+body+"}\n")

	p.wantContains(readFile(t, p.root+"/docs/frameworks/spring-boot.md"), p.next("java"))

	// The commands in the manual's table of optional features.
	index := readFile(t, p.root+"/docs/README.md")
	p.sh("export PATH=$PWD/bin:$PATH")
	for _, span := range regexp.MustCompile("(?m)^\\| \\[.*?`(klatch .+?)`").FindAllStringSubmatch(index, -1) {
		command := span[1]
		if strings.HasPrefix(command, "klatch serve") {
			p.stop()
			command += " &"
		}
		p.run(command)
	}
	p.wantContains(p.sh("klatch tenant list"), "shop.example")
}

func TestQuickStartFirstCluster(t *testing.T) {
	if !isolated(t) {
		return
	}
	p := open(t, "docs/operations/first-cluster.md")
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
	p := openQuickStart(t, "docs/frameworks/go.md")
	p.enter("counter")
	p.sh(fmt.Sprintf("ln -s '%s' ../klatch", p.root))
	program := p.next("go")
	saveProgram := func() {
		p.address = testkit.ReserveAddress(t)
		p.write("main.go", p.replace(program, ":8080", p.address))
	}
	saveProgram()
	// After make module, the page downloads the latest release. Test this checkout instead.
	download := regexp.MustCompile(`(?m)^go get (\S+)$`)
	p.serve(download.ReplaceAllString(p.next("sh"), "go mod edit -require=$1@v0.0.0 -replace=$1=../klatch"))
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
	if !alone(t) {
		return
	}
	p := openForUser(t, "docs/frameworks/express.md")
	p.install()
	p.save("js", "app.mjs")
	p.runAndRestart()

	withoutCache := p.sh("cat app.mjs")
	p.stopApplication("app.mjs")
	p.extend("js", "app.mjs")
	p.verifyOwnCache()
	if len(p.blocks) > 0 {
		t.Fatalf("remaining blocks = %q, want none", p.blocks)
	}

	p.blocks = p.section("Tests")
	p.provokeConflict("js", "app.test.mjs", "another tab")

	// The Redis port's guide continues with the same application.
	p.write("app.mjs", withoutCache)
	cache := p.addCache()
	p.blocks = cache.nodes.section("A shared cache in Express, with Keyv")
	p.run(p.next("sh"))
	p.extend("js", "app.mjs")
	cache.verify("PORT=8081 node app.mjs")
}

func TestQuickStartPHP(t *testing.T) {
	if !isolated(t) {
		return
	}
	p := open(t, "docs/modules/redis.md")
	p.blocks = p.section("Quick start: PHP")
	p.serve(p.next("sh"))
	p.enter("app")
	p.save("php", "index.php")
	p.run(p.next("sh"))
	p.restart()
	p.visit(3)
}

func TestQuickStartPython(t *testing.T) {
	if !alone(t) {
		return
	}
	p := openForUser(t, "docs/frameworks/django.md")
	p.install()
	p.extend("python", "shop/settings.py")
	p.save("python", "shop/urls.py")
	p.runAndRestart()

	settings, urls := p.sh("cat shop/settings.py"), p.sh("cat shop/urls.py")
	p.stopApplication("manage.py")
	p.extend("python", "shop/settings.py")
	p.extend("python", "shop/urls.py")
	p.verifyOwnCache()
	if len(p.blocks) > 0 {
		t.Fatalf("remaining blocks = %q, want none", p.blocks)
	}

	p.blocks = p.section("Tests")
	p.provokeConflict("python", "shop/tests.py", "another tab")

	// The Redis port's guide continues with the same application.
	cache := p.addCache()
	p.write("shop/settings.py", settings)
	p.write("shop/urls.py", urls)
	p.blocks = cache.nodes.section("A shared cache in Django, with RedisCache")
	p.run(p.next("sh"))
	p.extend("python", "shop/settings.py")
	p.extend("python", "shop/urls.py")
	cache.verify("python manage.py runserver 8081")
}

func TestQuickStartFlask(t *testing.T) {
	if !isolated(t) {
		return
	}
	p := openForUser(t, "docs/frameworks/flask.md")
	p.countAndLogOut()
	p.run(p.next("sh")) // finds the remember cookie
	p.stopApplication("flask run")
	p.extend("python", "app.py")
	p.verifyOwnCache()
}

func TestQuickStartFastAPI(t *testing.T) {
	if !isolated(t) {
		return
	}
	p := openForUser(t, "docs/frameworks/fastapi.md")
	p.countAndLogOut()
	p.stopApplication("uvicorn")
	p.extend("python", "app.py")
	p.verifyOwnCache()
}

// countAndLogOut takes the steps that the quick starts for Flask and FastAPI have in common.
func (p *page) countAndLogOut() {
	p.install()
	p.save("python", "app.py")
	p.runAndRestart()
	p.run(p.next("sh"))
}

func TestQuickStartJava(t *testing.T) {
	if !alone(t) {
		return
	}
	p := openForUser(t, "docs/frameworks/spring-boot.md")
	p.install()
	p.save("xml", "pom.xml")
	p.sh("mkdir -p src/{main,test}/java/demo")
	p.save("java", "src/main/java/demo/Counter.java")
	p.runAndRestart()

	withoutCache := p.sh("cat application.properties")
	p.stopApplication("spring-boot:run")
	p.extend("properties", "application.properties")
	p.save("java", "src/main/java/demo/Reports.java")
	p.verifyOwnCache()
	if len(p.blocks) > 0 {
		t.Fatalf("remaining blocks = %q, want none", p.blocks)
	}

	p.stop()
	p.blocks = p.section("Tests")
	p.write("pom.xml", p.replace(p.sh("cat pom.xml"), "</dependencies>", p.next("xml")+"</dependencies>"))
	p.provokeConflict("java", "src/test/java/demo/RaceTest.java", "RestClient.create(other)")

	// The Redis port's guide continues with the same application.
	p.write("application.properties", withoutCache)
	cache := p.addCache()
	p.blocks = cache.nodes.section("A shared cache in Spring Boot")
	p.write("pom.xml", p.replace(p.sh("cat pom.xml"), "</dependencies>", p.next("xml")+"</dependencies>"))
	p.extend("properties", "application.properties")
	cache.verify("SERVER_PORT=8081 mvn -q spring-boot:run")
}

const countingJSP = `<% Integer last = (Integer) session.getAttribute("visits");
	session.setAttribute("visits", last == null ? 1 : last + 1); %>visit ${visits}`

func TestQuickStartTomcat(t *testing.T) {
	if !isolated(t) {
		return
	}
	p := openForUser(t, "docs/frameworks/tomcat.md")
	p.blocks = append(p.sectionOf("docs/frameworks/spring-boot.md", "Quick start")[:1], p.blocks...)
	p.install()
	p.sh(fmt.Sprintf("cp -R '%s/bin/java/tomcat' . && cd tomcat && rm -rf webapps", p.root))
	p.sh("cp " + p.replace(p.find(p.text, "Copy `(.+?)`"), "/path/to/packages", p.temp+"/packages") + " lib")
	p.sh("mkdir -p webapps/ROOT/META-INF && chmod +x bin/*.sh")
	p.write("webapps/ROOT/META-INF/context.xml", "<Context>"+p.next("xml")+"</Context>")
	p.write("webapps/ROOT/index.jsp", countingJSP)
	p.sh(`java=$(realpath "$(command -v java)") && export JAVA_HOME=${java%/bin/java}`)
	p.serve(p.next("sh"))
	p.visit(1)
	p.restart()
	p.visit(2)
}

func TestQuickStartGlassFish(t *testing.T) {
	if !isolated(t) {
		return
	}
	p := openForUser(t, "docs/frameworks/glassfish.md")
	p.blocks = append(p.sectionOf("docs/frameworks/spring-boot.md", "Quick start")[:1], p.blocks...)
	p.install()
	p.sh(fmt.Sprintf("ln -s '%s'/bin/glassfish/*.jar . && mkdir -p shop/WEB-INF", p.root))
	p.write("shop/WEB-INF/glassfish-web.xml", p.next("xml"))
	p.write("shop/index.jsp", countingJSP)
	p.sh("touch shop/deployed && jar -cf shop.war -C shop .")
	p.serve(p.replace(p.next("sh"), "/path/to/packages", p.temp+"/packages"))
	deployed := func() error { // GlassFish listens before it deploys
		_, err := testcluster.Get(p.address, "/deployed", "")
		return err
	}
	p.await(deployed)
	p.visit(1)
	p.restart()
	p.await(deployed)
	p.visit(2)
}

// Spring Session needs only the dependency and the properties that TestQuickStartJava runs.
func TestQuickStartSpringSession(t *testing.T) {
	p := openQuickStart(t, "docs/frameworks/spring-session.md")
	boot := readFile(t, p.root+"/docs/frameworks/spring-boot.md")
	for line := range strings.Lines(p.next("xml") + p.next("properties")) {
		p.wantContains(boot, line)
	}
}

func TestQuickStartDockerComposeIsNotRun(t *testing.T) {
	const reason = "it needs a Docker engine; make compose-test takes the same steps"
	p := open(t, "docs/operations/docker.md")
	p.blocks = p.section("Quick start")
	p.next("text") // the diagram
	p.skip("docker compose up\n", reason)
	p.wantContains(p.next("text"), "klatch is ready")
	p.skip("docker kill", reason)
	p.skip("docker compose kill klatch2", reason)
	p.skip("docker compose up -d --scale app=3", reason)
	p.skip("docker compose up -d --scale app=1", reason)
	p.skip("docker compose exec klatch1 /klatch token show", reason)
}
