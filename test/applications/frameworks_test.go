//go:build e2e

package applications

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"klatch/internal/loadgen"
	"klatch/internal/testkit"
	"klatch/internal/testkit/testcluster"
)

// framework is an application in the directory frameworks. Each of its views is a set of items, and shows their number.
type framework struct {
	name      string
	lockPaths string             // what the guide advises without sticky routing
	open      func(browser) view // opens a view in a new tab
}

// view adds the item with the given number, which is safe to repeat, and returns the page.
type view func(item int) (string, error)

// errServerDied is the result of a request whose server was killed.
var errServerDied = errors.New("no response from the server")

// TestFrameworks uses two tabs per browser at once, while first a node and then an application server is killed.
func TestFrameworks(t *testing.T) {
	for _, f := range []framework{{"mojarra", "/", openFaces}, {"vaadin", "/", openVaadin}, {"shiro", "", openShiro}} {
		for _, mode := range []string{"sticky", "non-sticky"} {
			t.Run(f.name+"/"+mode, func(t *testing.T) {
				s := startFramework(t, mode, f.command)
				browsers := useViewsDuringKills(t, s, f.open)
				if f.name == "shiro" {
					s.nodes[1].Run("user", "logout", "ann", "--admin", s.nodes[1].Admin)
					for _, b := range browsers {
						b.want(http.StatusFound, "POST /tab?tab=a&item=1")
					}
				}
			})
		}
	}
}

// TestFrameworksFacesTakeTurns submits forms in two tabs at once, without sticky routing and without locks. Each form
// changes the one attribute in which Mojarra keeps all views.
func TestFrameworksFacesTakeTurns(t *testing.T) {
	b := startFramework(t, "non-sticky", framework{name: "mojarra"}.command).browser(t)
	tabs := []view{openFaces(b.at(0)), openFaces(b.at(1))}
	loadgen.Workload{Clients: len(tabs), Requests: 20, Do: func(i, n int) {
		body, err := tabs[i](n)
		if want := fmt.Sprintf("items: %d;", n+1); err != nil || !strings.Contains(body, want) {
			t.Errorf("tab %d: %.300s, error %v, want %q", i, body, err, want)
		}
	}}.Run(t.Context())
}

// TestFrameworksLargeViews runs 200 different searches with results of 50 KB. Mojarra keeps the last 25 in one
// attribute, which fits in a session only if it is compressed.
func TestFrameworksLargeViews(t *testing.T) {
	const resultBytes, keptViews = 50_000, 25
	s := &site{nodes: testcluster.New(t, 1)}
	s.nodes[0].Start("--store", testcluster.SQLite(t))
	s.nodes[0].WaitReady()
	var uploaded atomic.Int64
	meter := httptest.NewServer(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		uploaded.Add(r.In.ContentLength)
		r.SetURL(&url.URL{Scheme: "http", Host: s.nodes[0].API})
	}})
	t.Cleanup(meter.Close)
	s.application = Application{"server", "apache", framework{name: "mojarra"}.command}
	s.servers, s.url = s.application.Start(t, "sticky", javaOptions,
		"KLATCH_NODES="+meter.URL, "KLATCH_DISCOVERY=false")

	b := s.browser(t)
	for visit := 1; visit <= 200; visit++ {
		b.at(0).extract(fmt.Sprint("GET /orders.xhtml?query=", visit), `(ORD-\d+)`)
		if visit != 5 && visit != 200 {
			continue
		}
		submit := openFaces(b.at(1)) // the other server must expand the views
		uploaded.Store(0)
		if body, err := submit(0); !strings.Contains(body, "items: 1;") {
			t.Fatalf("form after %d visits: %.300s, error %v, want one item", visit, body, err)
		}
		got, results := int(uploaded.Load()), min(visit, keptViews)*resultBytes
		t.Logf("after %d visits, a small form uploads %d bytes", visit, got)
		if got < results/10 || got > results*2/5 {
			t.Errorf("got %d bytes, want 10 to 40 %% of the results' %d", got, results)
		}
	}
}

// TestFrameworksWAR runs a WAR of Spring Boot 4. The first server has the jar in the WAR, and the second in its lib.
func TestFrameworksWAR(t *testing.T) {
	var descriptor string
	s := startFramework(t, "non-sticky", func(t testing.TB, s *Server) *exec.Cmd {
		if s.Name == "n2" {
			return framework{name: "war"}.command(t, s)
		}
		cmd := warCommand(t, s, "war", "", "<WatchedResource>reload</WatchedResource>")
		root := filepath.Join(cmd.Dir, "webapps/ROOT")
		copyFile(t, find(t, clientJar), filepath.Join(root, "WEB-INF/lib/klatch.jar"))
		descriptor = filepath.Join(root, "reload")
		cmd.Env = append(cmd.Environ(), "SPRING_APPLICATION_NAME=war", "MANAGEMENT_ENDPOINT_HEALTH_SHOWDETAILS=always")
		return cmd
	})
	writeFile(t, descriptor, "")
	s.servers[0].WaitLog("Reloading Context .* is completed")
	if log := s.servers[0].Log(); strings.Contains(log, "[klatch") {
		t.Errorf("Tomcat reports a leak, want none: %s", log)
	}
	testcluster.Eventually(t, func() error {
		body, err := s.browser(t).at(0).text("GET /actuator/health/klatch", "")
		if !strings.Contains(body, `"UP"`) {
			return errors.Join(err, fmt.Errorf("health %s, want UP", body))
		}
		return nil
	})
	useViewsDuringKills(t, s, openForm)
}

// TestFrameworksRefused checks that Spring Boot does not start where klatch.nodes would have no effect.
func TestFrameworksRefused(t *testing.T) {
	s := &Server{Address: testkit.ReserveAddress(t)}
	jar := find(t, clientJar)
	withoutSpringSession := append(stackJars(t, "jetty3", "spring-session"), jar)
	withManager := stackCommand(t, s, "tomcat3", append(stackJars(t, "tomcat3"), jar))
	withManager.Args = append(withManager.Args, "--klatch.spring-session=false")
	for reason, cmd := range map[string]*exec.Cmd{
		"not a servlet application on Tomcat": stackCommand(t, s, "jetty3", withoutSpringSession),
		"Spring Session would replace":        withManager,
		"jar is outside the application":      warCommand(t, s, "war", jar, ""),
	} {
		t.Run(reason, func(t *testing.T) {
			cmd.Env = append(cmd.Environ(), javaOptions+" -Dklatch.nodes=http://127.0.0.1:1")
			server := testcluster.Start(t, cmd)
			testkit.WaitFor(t, testcluster.Timeout, reason, func() bool {
				return strings.Contains(server.Log(), reason)
			})
		})
	}
}

// startFramework starts two servers behind Apache. Their one seed is the first node.
func startFramework(t *testing.T, mode string, command func(testing.TB, *Server) *exec.Cmd) *site {
	s := &site{application: Application{"server", "apache", command}, nodes: testcluster.New(t, 3)}
	store := s.startStore(t)
	for _, n := range s.nodes {
		n.Start("--store.url", store["store.url"], "--store.user", store["store.user"])
	}
	s.nodes.WaitHealthy()
	s.servers, s.url = s.application.Start(t, mode, javaOptions, "KLATCH_NODES=http://"+s.nodes[0].API)
	return s
}

// useViewsDuringKills checks that no view loses an item. Only a request that meets the server's death may be repeated.
func useViewsDuringKills(t *testing.T, s *site, open func(browser) view) (browsers []browser) {
	const items = 30
	var views []view
	for range 4 {
		b := s.browser(t)
		browsers = append(browsers, b)
		views = append(views, open(b), open(b))
	}
	var nodeKilled, serverKilled atomic.Bool
	repeated := make([]bool, len(views))
	loadgen.Workload{Clients: len(views), Requests: items, Do: func(i, n int) {
		if n == items/3 && !nodeKilled.Swap(true) {
			s.nodes[0].Kill()
		}
		if n == 2*items/3 && !serverKilled.Swap(true) {
			s.servers[0].Kill()
		}
		body, err := views[i](n)
		if errors.Is(err, errServerDied) && serverKilled.Load() && !repeated[i] {
			repeated[i] = true
			<-s.servers[0].Done()
			body, err = views[i](n)
		}
		if want := fmt.Sprintf("items: %d;", n+1); err != nil || !strings.Contains(body, want) {
			t.Errorf("view %d: %.300s, error %v, want %q", i, body, err, want)
		}
	}}.Run(t.Context())
	t.Logf("%d submits; tabs that repeated one: %v", items*len(views), repeated)
	return browsers
}

// text returns the body of a page with the status 200.
func (b browser) text(request, form string) (string, error) {
	response, err := b.send(request, form)
	if err != nil {
		return "", errors.Join(errServerDied, err)
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	switch {
	case err != nil || response.StatusCode == http.StatusBadGateway:
		return "", errors.Join(errServerDied, err)
	case response.StatusCode != http.StatusOK:
		return string(body), errors.New(response.Status)
	}
	return string(body), nil
}

// extract requests a page, and returns the first group of each pattern.
func (b browser) extract(request string, patterns ...string) (values []string) {
	b.t.Helper()
	body, err := b.text(request, "")
	for _, pattern := range patterns {
		match := regexp.MustCompile(pattern).FindStringSubmatch(body)
		if match == nil {
			b.t.Fatalf("%s: %s, error %v, want %s", request, body, err, pattern)
		}
		values = append(values, match[1])
	}
	return values
}

func openFaces(b browser) view {
	const viewState = `ViewState[^>]* value="([^"]+)"`
	state := b.extract("GET /tab.xhtml", viewState)[0]
	return func(item int) (string, error) {
		form := url.Values{"form": {"form"}, "item": {fmt.Sprint(item)}, "jakarta.faces.ViewState": {state}}
		body, err := b.text("POST /tab.xhtml", form.Encode())
		if match := regexp.MustCompile(viewState).FindStringSubmatch(body); match != nil {
			state = match[1]
		}
		return body, err
	}
}

func openVaadin(b browser) view {
	const message = `{"csrfToken":%q,"syncId":%[2]d,"clientId":%[2]d,` +
		`"rpc":[{"type":"event","node":1,"event":"add","data":{"item":"%[2]d"}}]}`
	found := b.extract("GET /vaadin/?v-r=init&location=&query=",
		`"v-uiId": ?(\d+)`, `"Vaadin-Security-Key": ?"([^"]+)"`)
	return func(item int) (string, error) {
		return b.text("POST /vaadin/?v-r=uidl&v-uiId="+found[0], fmt.Sprintf(message, found[1], item))
	}
}

func openShiro(b browser) view {
	if len(b.jar.Cookies(cookieURL)) == 0 {
		b.want(http.StatusFound, "POST /tab")
		b.tryLogin("ann").want(b.t, http.StatusFound)
	}
	return openForm(b)
}

func openForm(b browser) view {
	request := "POST /tab?tab=" + rand.Text() + "&item="
	b.want(http.StatusOK, request+"0")
	return func(item int) (string, error) { return b.text(fmt.Sprint(request, item), "") }
}

// command runs the application with the jar in Tomcat's lib, and the guide's settings.
func (f framework) command(t testing.TB, s *Server) *exec.Cmd {
	jar := clientJar
	if f.name == "shiro" {
		jar = "clients/java/target/javax/klatch-tomcat-*.jar"
	}
	if s.Route != "" {
		f.lockPaths = ""
	}
	manager := fmt.Sprintf(`<Manager className="klatch.tomcat.KlatchManager" application=%q lockPaths=%q/>`,
		f.name, f.lockPaths)
	return warCommand(t, s, f.name, find(t, jar), manager)
}

// warCommand deploys an application, with the given jar in Tomcat's lib and the given elements in context.xml.
func warCommand(t testing.TB, s *Server, name, jar, context string) *exec.Cmd {
	const server = `<Server port="-1"><Service name="Catalina">
		<Connector address="127.0.0.1" port=%q keepAliveTimeout="-1" maxKeepAliveRequests="-1"/>
		<Engine name="Catalina" defaultHost="localhost" jvmRoute=%q><Host name="localhost"/></Engine>
		</Service></Server>`
	home, base := testcluster.Binary(t, "java/tomcat"), t.TempDir()
	if name == "shiro" {
		home = find(t, "bin/frameworks/shiro/dependency/apache-tomcat-9*")
	}
	err := errors.Join(
		os.CopyFS(base+"/conf", os.DirFS(home+"/conf")),
		os.CopyFS(base+"/webapps/ROOT", os.DirFS(find(t, "bin/frameworks/"+name+"/ROOT"))),
		os.Mkdir(base+"/lib", 0o700))
	if err != nil {
		t.Fatal(err)
	}
	if jar != "" {
		copyFile(t, jar, base+"/lib/klatch.jar")
	}
	writeFile(t, base+"/conf/server.xml", fmt.Sprintf(server, testcluster.Port(s.Address), s.Route))
	writeFile(t, base+"/conf/context.xml", "<Context>"+context+"</Context>")
	writeFile(t, base+"/webapps/ROOT/readyz", "")
	cmd := exec.Command("java", "-cp", home+"/bin/*", "-Dcatalina.home="+home, "-Dcatalina.base="+base,
		"--add-opens=java.base/java.lang=ALL-UNNAMED", "org.apache.catalina.startup.Bootstrap")
	cmd.Dir = base
	return cmd
}

func copyFile(t testing.TB, from, to string) {
	t.Helper()
	content, err := os.ReadFile(from)
	if err != nil {
		t.Fatal(err)
	}
	writeFile(t, to, string(content))
}

func writeFile(t testing.TB, path, content string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
}
