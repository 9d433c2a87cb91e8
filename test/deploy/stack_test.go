//go:build e2e

package deploy

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"path"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
)

const ownClusterSecret = "MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY="

// TestStack builds the image from the working tree, and runs docker-compose.yml. Each subtest has its own project.
func TestStack(t *testing.T) {
	version := uniqueName()
	t.Cleanup(func() { docker(t, "image", "rm", "--force", "klatch:"+version) })
	p := newProject(t, version)
	p.compose("up", "--no-start") // must build the images before it creates any container
	p.checkImage(version)

	// These run alone, because Chromium aborts its requests when another project creates a network.
	t.Run("Shop", func(t *testing.T) {
		for name, shop := range shops {
			t.Run(name, func(t *testing.T) { testShop(t, newProject(t, version), shop) })
		}
	})
	t.Run("OwnImage", func(t *testing.T) { testOwnImage(t, newProject(t, version)) })

	for name, test := range map[string]func(*testing.T, *project){
		"StoppedNodes":        testStoppedNodes,
		"ScalingAndRestart":   testScalingAndRestart,
		"NewAddresses":        testNewAddresses,
		"LostVolume":          testLostVolume,
		"BackupAndRestore":    testBackupAndRestore,
		"OriginAndMonitoring": testOriginAndMonitoring,
		"OriginWithTLS":       testOriginWithTLS,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newProject(t, version)
			p.useTestPage()
			test(t, p)
		})
	}
}

func (p *project) checkImage(version string) {
	if got := p.compose("run", "--rm", "-T", "klatch-init", "version"); !strings.Contains(got, version) {
		p.t.Errorf("klatch version = %q, want %s", got, version)
	}
	files := p.files("klatch1", "/usr/share/doc/klatch")
	for name, want := range map[string]string{"copyright": "Apache License", "libraries": "hashicorp/memberlist"} {
		if !strings.Contains(files[name], want) {
			p.t.Errorf("the image's %s has %d bytes, want a text with %q", name, len(files[name]), want)
		}
	}
}

// testStoppedNodes stops and starts a node, and then removes one that has crashed.
func testStoppedNodes(t *testing.T, p *project) {
	p.up()
	w := p.welcome()
	p.checkQuietStart()
	p.checkConsole(w)
	p.redis(w, "GET greeting", "-NOAUTH")
	s := p.populate(w, 3)

	p.compose("stop", "klatch2")
	s.checkData(2)
	p.awaitLog("haproxy", "DOWN")
	p.compose("start", "klatch2")
	s.verify(3)

	p.kill("klatch3")
	eventually(t, func() error {
		_, err := p.exec("klatch1 /klatch members remove n3")
		return err
	})
	eventually(t, func() error {
		if got, err := p.exec("klatch1 /klatch status"); err != nil || strings.Contains(got, "n3") {
			return fmt.Errorf("after klatch members remove, klatch status = %s, %v; want no n3", got, err)
		}
		return nil
	})
}

// checkQuietStart looks for messages that a first start must not log, however slow the machine is.
func (p *project) checkQuietStart() {
	p.t.Helper()
	p.awaitLog("klatch1", "console and admin API: http")
	p.awaitLog("haproxy", "nodes/slot3")
	alarming := regexp.MustCompile(`.*(\[WARNING]|\[ALERT]|klatch init|\t(warn|error)\t.*store-waiting).*`)
	if got := alarming.FindAllString(p.compose("logs"), -1); len(got) > 0 {
		p.t.Errorf("the first start logged these lines, want none:\n%s", strings.Join(got, "\n"))
	}
}

// awaitLog waits until the log of a service contains want.
func (p *project) awaitLog(service, want string) {
	p.t.Helper()
	eventually(p.t, func() error {
		if !strings.Contains(p.compose("logs", service), want) {
			return fmt.Errorf("the log of %s lacks %q", service, want)
		}
		return nil
	})
}

func testScalingAndRestart(_ *testing.T, p *project) {
	p.up()
	w := p.welcome()
	s := p.populate(w, 3)
	p.up("--scale", "klatch-extra=2")
	s.verify(5)
	p.awaitLog("klatch-extra", `"node": "extra-1"`)
	p.awaitLog("klatch-extra", `"node": "extra-2"`)
	p.compose("restart")
	s.verify(5)
	p.checkLogsOmitSecrets()
	p.up("--scale", "klatch-extra=0")
	s.verify(3)
	p.checkConsole(w)
}

func testNewAddresses(t *testing.T, p *project) {
	p.setenv("KLATCH_EXTRA=2")
	p.upInOrder("klatch1", "klatch2", "klatch3")
	s := p.populate(p.welcome(), 5)
	before := p.endpoint("klatch1", "IPAddress")
	// The network stays, so that each node gets the former address of another one.
	p.compose("rm", "--stop", "--force")
	p.upInOrder("klatch2", "klatch3", "klatch1")
	if got := p.endpoint("klatch2", "IPAddress"); got != before {
		t.Errorf("address of klatch2 = %s, want the former one of klatch1, %s", got, before)
	}
	s.verify(5)
}

// testLostVolume deletes the volume that bootstrapped the cluster, and also changes the cluster secret.
func testLostVolume(t *testing.T, p *project) {
	p.up()
	s := p.populate(p.welcome(), 3)
	p.down()
	docker(t, "volume", "rm", p.name+"_klatch1-data")
	p.setenv("KLATCH_INIT_CLUSTER_SECRET=" + ownClusterSecret)
	p.up()
	s.verify(3)
	p.checkLogsOmitSecrets()
}

// testBackupAndRestore uses stdout and stdin, as docs/operations/docker.md and docs/operations/kubernetes.md do.
func testBackupAndRestore(t *testing.T, p *project) {
	// The extra nodes join first, so they would become voters if they were eligible.
	p.up("--scale", "klatch-extra=2", "klatch1", "klatch-extra")
	p.up("--scale", "klatch-extra=2")
	p.awaitReplicated()
	user := newBrowser()
	user.visit(t, p.urls["PORT"])
	backup := p.compose("exec", "-T", "klatch-extra", "/klatch", "store", "backup", "-")

	p.kill()
	p.down("--volumes")
	p.up()
	p.awaitReplicated()
	restore := p.command("exec", "-T", "klatch2", "/klatch", "store", "restore", "--replace", "-")
	restore.Stdin = strings.NewReader(backup)
	_, err := output(restore)
	check(t, err)
	eventually(t, func() error {
		for range 3 { // every node
			if _, err := body(user.Get(p.urls["PORT"] + "/app")); err != nil {
				return err
			}
		}
		return nil
	})
}

// testOriginAndMonitoring also supplies its own secrets.
func testOriginAndMonitoring(t *testing.T, p *project) {
	const admin, grafana, store = "my-own-admin-token", "my-own-grafana-password", "my-own-store-password"
	origin, fetches := startOrigin(t)
	p.setenv("ORIGIN="+origin, withMonitoring,
		"KLATCH_INIT_ADMIN_TOKEN="+admin, "KLATCH_INIT_CLUSTER_SECRET="+ownClusterSecret,
		"KLATCH_INIT_GRAFANA_PASSWORD="+grafana, "KLATCH_INIT_STORE_PASSWORD="+store)
	p.up()
	w := p.welcome()
	if w.adminToken != admin {
		t.Errorf("admin token = %q, want %q", w.adminToken, admin)
	}
	if got, err := p.exec("klatch1 /klatch token show /run/secrets/cluster_secret"); got != ownClusterSecret {
		t.Errorf("cluster secret = %q, %v; want %q", got, err, ownClusterSecret)
	}
	p.checkConsole(w)
	p.redis(w, "AUTH "+w.appToken, "+OK;")

	const requests = 12
	user := newBrowser()
	want := "for " + p.endpoint("haproxy", "Gateway")
	for i := range requests {
		got, err := body(user.Get([]string{w.roundRobin, w.sticky}[i%2] + "/page"))
		if err != nil || !strings.HasPrefix(got, want) {
			t.Fatalf("GET /page = %q, %v; want %q", got, err, want)
		}
	}
	if got := fetches.Load(); got >= requests {
		t.Errorf("the origin got %d of %d requests, want fewer", got, requests)
	}

	user.await(t, p.urls["PROMETHEUS_PORT"]+"/api/v1/query?query="+url.QueryEscape(`sum(up{job="klatch"})`), `,"3"]`)
	user.await(t, strings.Replace(p.urls["GRAFANA_PORT"], "//", "//admin:"+grafana+"@", 1)+"/api/search", "klatch")
	for _, name := range []string{"cluster_secret", "admin_token", "app_token", "store_password"} {
		_, err := p.exec("prometheus cat /run/secrets/" + name)
		if err == nil || !strings.Contains(err.Error(), "Permission denied") {
			t.Errorf("Prometheus reads %s: got %v, want permission denied", name, err)
		}
	}
	p.checkLogsOmitSecrets()

	// Couchbase does not run, so only check that its init container can read the passwords.
	p.setenv(withCouchbase)
	got := p.compose("run", "--rm", "-T", "--no-deps", "--entrypoint", "sh", "couchbase-init",
		"-c", "cat $ADMIN_PASSWORD_FILE $STORE_PASSWORD_FILE")
	if !strings.Contains(got, store) {
		t.Errorf("couchbase-init reads %q, want %q", got, store)
	}
}

func testOriginWithTLS(t *testing.T, p *project) {
	p.setenv(withTLS)
	testOriginAndMonitoring(t, p)
	p.setenv(withTLS)
	for _, service := range []string{"haproxy", "prometheus"} {
		_, err := p.exec(service + " cat /run/certs/klatch.key")
		if err == nil || !strings.Contains(err.Error(), "Permission denied") {
			t.Errorf("%s reads the nodes' key: got %v, want permission denied", service, err)
		}
	}
}

// startOrigin serves a cacheable page with the client's address. It returns its URL for containers, and a counter of
// its requests.
func startOrigin(t *testing.T) (string, *atomic.Int32) {
	t.Helper()
	listener, err := net.Listen("tcp", ":0") // containers cannot reach the host's loopback interface
	check(t, err)
	var fetches atomic.Int32
	origin := http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fetches.Add(1)
		w.Header().Set("Cache-Control", "max-age=3600")
		fmt.Fprint(w, "for ", r.Header.Get("X-Forwarded-For"))
	})}
	go func() { _ = origin.Serve(listener) }() // until Close
	t.Cleanup(func() { origin.Close() })
	return fmt.Sprintf("http://host.docker.internal:%d", listener.Addr().(*net.TCPAddr).Port), &fetches
}

func (p *project) checkLogsOmitSecrets() {
	p.t.Helper()
	logs := p.logs.String() + p.compose("logs")
	secrets := p.files("klatch1", "/run/secrets")
	if len(secrets) == 0 {
		p.t.Error("/run/secrets is empty")
	}
	for name, value := range secrets {
		if strings.Contains(logs, strings.TrimSpace(value)) {
			p.t.Errorf("the logs contain %s", name)
		}
	}
}

// files returns the contents of the files in a directory of a service, by name.
func (p *project) files(service, dir string) map[string]string {
	p.t.Helper()
	files := map[string]string{}
	archive := tar.NewReader(strings.NewReader(docker(p.t, "cp", p.container(service)+":"+dir, "-")))
	for {
		header, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return files
		}
		check(p.t, err)
		text, err := io.ReadAll(archive)
		check(p.t, err)
		if header.Typeflag == tar.TypeReg {
			files[path.Base(header.Name)] = string(text)
		}
	}
}
