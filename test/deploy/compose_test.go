//go:build linux

package deploy

import (
	"bufio"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"klatch/internal/testkit"
)

const ownClusterSecret = "MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY="

// welcome holds the details from the startup message in the log.
type welcome struct {
	roundRobin, sticky, console, redis string
	adminToken, appToken               string // output of the commands that the message suggests
}

var welcomeText = regexp.MustCompile(`(?s)klatch is ready.*?(http://\S+) +round robin\s+(http://\S+) +sticky\s+` +
	`Console: (\S+).*?docker compose exec ([^\n]+).*?redis://(\S+).*?docker compose exec ([^\n]+)`)

func (p *project) welcome() welcome {
	p.t.Helper()
	var m []string
	testkit.Eventually(p.t, maxWait, func() error {
		if m = welcomeText.FindStringSubmatch(p.of("haproxy")[0].log()); m == nil {
			return fmt.Errorf("the log of haproxy does not match %s", welcomeText)
		}
		return nil
	})
	admin, err := p.exec(m[4])
	check(p.t, err)
	app, err := p.exec(m[6])
	check(p.t, err)
	return welcome{roundRobin: m[1], sticky: m[2], console: m[3], redis: m[5], adminToken: admin, appToken: app}
}

// browser is an HTTP client on the host, with a cookie jar.
type browser struct {
	*http.Client
	session string
	visits  int
}

func (p *project) browser() *browser {
	jar, _ := cookiejar.New(nil) // never fails
	transport := &http.Transport{DialContext: p.network.dial, DisableKeepAlives: true}
	return &browser{Client: &http.Client{Jar: jar, Transport: transport, Timeout: time.Minute}}
}

// body returns the response body, or an error unless the status is 200.
func body(response *http.Response, err error) (string, error) {
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		return "", fmt.Errorf("%s: got %s, want 200: %s", response.Request.URL, response.Status, text)
	}
	return string(text), err
}

// visit loads the demo page and returns the node that served it, retrying while the site is unavailable, as after a
// restart. The session must persist and include all acknowledged visits.
func (b *browser) visit(t *testing.T, address string) (node string) {
	t.Helper()
	var text string
	attempts := 0 // failed attempts may still count as visits
	testkit.Eventually(t, maxWait, func() (err error) {
		attempts++
		text, err = body(b.Get(address))
		return err
	})
	var page struct {
		Node, Session string
		Visits        int
	}
	check(t, json.Unmarshal([]byte(text), &page))
	b.session = cmp.Or(b.session, page.Session)
	if page.Session != b.session || page.Visits <= b.visits || page.Visits > b.visits+attempts {
		t.Fatalf("got visit %d of session %s, want %d of %s", page.Visits, page.Session, b.visits+1, b.session)
	}
	b.visits = page.Visits
	return page.Node
}

// servedBy returns the number of distinct nodes that serve ten visits.
func (b *browser) servedBy(t *testing.T, address string) int {
	t.Helper()
	nodes := map[string]bool{}
	for range 10 {
		nodes[b.visit(t, address)] = true
	}
	return len(nodes)
}

// navigation requests HTML, because the console shares its port with the admin API.
type navigation struct{ http.RoundTripper }

func (n navigation) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set("Accept", "text/html")
	return n.RoundTripper.RoundTrip(r)
}

func (p *project) checkConsole(w welcome) {
	t := p.t
	t.Helper()
	b := p.browser()
	b.Transport = navigation{b.Transport}
	testkit.Eventually(t, maxWait, func() error {
		_, err := body(b.Get(w.console + "/login"))
		return err
	})
	if _, err := body(b.PostForm(w.console+"/login", url.Values{"token": {"wrong"}})); err == nil {
		t.Error("the console accepts a wrong token")
	}
	_, err := body(b.PostForm(w.console+"/login", url.Values{"token": {w.adminToken}}))
	check(t, err)
	for range 6 { // each on a new connection
		page, err := body(b.Get(w.console))
		check(t, err)
		if !strings.Contains(page, "/logout") {
			t.Fatalf("after the login, got a page without a logout button:\n%s", page)
		}
	}
}

// redis sends inline commands on a new connection and checks the replies.
func (p *project) redis(address, commands, want string) {
	p.t.Helper()
	testkit.Eventually(p.t, maxWait, func() error {
		conn, err := p.network.dial(p.t.Context(), "tcp", address)
		if err != nil {
			return err
		}
		defer conn.Close()
		_ = conn.SetDeadline(time.Now().Add(time.Minute))
		fmt.Fprint(conn, strings.ReplaceAll(commands+";QUIT;", ";", "\r\n"))
		var got string
		for lines := bufio.NewScanner(conn); lines.Scan(); {
			got += lines.Text() + ";"
		}
		if !strings.HasPrefix(got, want) {
			return fmt.Errorf("got the Redis replies %q, want %q", got, want)
		}
		return nil
	})
}

// awaitReplicated waits until the data is on exactly the three nodes that have volumes.
func (p *project) awaitReplicated() {
	p.t.Helper()
	testkit.Eventually(p.t, maxWait, func() error {
		const want = "The data is on n1, n2 and n3; any one of them may fail."
		if got, err := p.exec("klatch1 /klatch status"); err != nil || !strings.Contains(got, want) {
			return fmt.Errorf("klatch status = %s, %v; want %q", got, err, want)
		}
		return nil
	})
}

func TestComposeKeepsSessions(t *testing.T) {
	t.Parallel()
	p := newProject(t)
	scaled := func(extra int) map[string]service {
		return composeConfig(t, os.DevNull, fmt.Sprint("KLATCH_EXTRA=", extra))
	}
	p.up(scaled(0))
	w := p.welcome()
	p.checkConsole(w)
	p.redis(w.redis, "GET greeting", "-NOAUTH")
	p.redis(w.redis, "AUTH "+w.appToken+";SET greeting hello", "+OK;+OK;")
	var users []*browser
	for range 20 {
		users = append(users, p.browser())
	}
	verify := func(after string, nodes int) {
		t.Helper()
		t.Log("after", after)
		p.awaitReplicated()
		testkit.Eventually(t, maxWait, func() error {
			if got := users[0].servedBy(t, w.roundRobin); got != nodes {
				return fmt.Errorf("%d nodes serve the round-robin port, want %d", got, nodes)
			}
			return nil
		})
		for _, user := range users {
			user.visit(t, w.roundRobin)
		}
		p.redis(w.redis, "AUTH "+w.appToken+";GET greeting", "+OK;$5;hello;")
	}
	verify("up", 3)
	testkit.Eventually(t, maxWait, func() error { // on a busy machine, a failed health check can move a session
		user := p.browser()
		if sticky, other := user.servedBy(t, w.sticky), user.servedBy(t, w.roundRobin); sticky != 1 || other != 3 {
			return fmt.Errorf("%d nodes serve the sticky port and %d the other one, want 1 and 3", sticky, other)
		}
		return nil
	})

	p.up(scaled(2))
	verify("scaling up", 5)
	p.restart()
	verify("restart", 5)
	p.down()
	p.reversed = true
	p.up(scaled(2))
	verify("down and up with other addresses", 5)
	p.up(scaled(0))
	verify("scaling down", 3)
	p.checkConsole(w)

	p.down()
	check(t, os.RemoveAll(p.volume("klatch1-data")))
	p.reversed = false
	p.up(composeConfig(t, os.DevNull, "KLATCH_INIT_CLUSTER_SECRET="+ownClusterSecret))
	verify("a new cluster secret, and the loss of the volume that bootstrapped the cluster", 3)

	secrets, err := filepath.Glob(p.volume("secrets") + "/*")
	check(t, err)
	for _, path := range secrets {
		value, err := os.ReadFile(path)
		check(t, err)
		if strings.Contains(p.logs(), strings.TrimSpace(string(value))) {
			t.Errorf("the logs contain %s", filepath.Base(path))
		}
	}

	p.of("klatch3")[0].kill()
	testkit.Eventually(t, maxWait, func() error {
		_, err := p.exec("klatch1 /klatch members remove n3")
		return err
	})
	testkit.Eventually(t, maxWait, func() error {
		if got, err := p.exec("klatch1 /klatch status"); err != nil || strings.Contains(got, "n3") {
			return fmt.Errorf("after klatch members remove, klatch status = %s, %v; want no n3", got, err)
		}
		return nil
	})
}

// The extra nodes start first, so they would become voters if they were eligible.
func TestComposeExtraNodesHoldNoData(t *testing.T) {
	t.Parallel()
	p := newProject(t)
	services := composeConfig(t, os.DevNull, "KLATCH_EXTRA=2")
	p.up(map[string]service{
		"klatch-init":  services["klatch-init"],
		"klatch1":      services["klatch1"],
		"klatch-extra": services["klatch-extra"],
	})
	p.up(services)
	p.awaitReplicated()
	w, user := p.welcome(), p.browser()
	user.visit(t, w.roundRobin)

	// Back up and restore through stdout and stdin, as described in docs/how-to/docker.md and
	// docs/how-to/kubernetes.md.
	backup, err := output(p.of("klatch-extra")[0].command("/klatch", "store", "backup", "-"))
	check(t, err)
	for _, c := range p.containers {
		c.kill()
	}
	p.down()
	check(t, os.RemoveAll(p.volume("")))
	p.up(composeConfig(t, os.DevNull))
	p.awaitReplicated()
	restore := p.of("klatch2")[0].command("/klatch", "store", "restore", "--replace", "-")
	restore.Stdin = strings.NewReader(backup)
	_, err = output(restore)
	check(t, err)
	testkit.Eventually(t, maxWait, func() error {
		for range 3 { // every node
			if _, err := body(user.Get(w.roundRobin + "/app")); err != nil {
				return err
			}
		}
		return nil
	})
}

func TestComposeOriginMonitoringAndSuppliedSecrets(t *testing.T) {
	t.Parallel()
	testkit.Program(t, "prometheus")
	p := newProject(t)
	listener, err := net.Listen("tcp", p.network.gateway()+":3000")
	check(t, err)
	var fetches atomic.Int32
	origin := http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fetches.Add(1)
		w.Header().Set("Cache-Control", "max-age=3600")
		fmt.Fprint(w, "for ", r.Header.Get("X-Forwarded-For"))
	})}
	go func() { _ = origin.Serve(listener) }() // until Close
	defer origin.Close()

	const admin, grafana, store = "my-own-admin-token", "my-own-grafana-password", "my-own-store-password"
	variables := []string{
		withOrigin, withMonitoring, "PORT=18080", "STICKY_PORT=18081", "CONSOLE_PORT=17071", "REDIS_PORT=16380",
		"KLATCH_INIT_ADMIN_TOKEN=" + admin, "KLATCH_INIT_CLUSTER_SECRET=" + ownClusterSecret,
		"KLATCH_INIT_GRAFANA_PASSWORD=" + grafana, "KLATCH_INIT_STORE_PASSWORD=" + store,
	}
	services := composeConfig(t, os.DevNull, variables...)
	delete(services, "grafana") // no local binary can stand in for it
	p.up(services)
	w, user := p.welcome(), p.browser()
	if w.adminToken != admin {
		t.Errorf("admin token = %q, want %q", w.adminToken, admin)
	}
	if got, err := p.exec("klatch1 /klatch token show /run/secrets/cluster_secret"); got != ownClusterSecret {
		t.Errorf("cluster secret = %q, %v; want %q", got, err, ownClusterSecret)
	}
	p.checkConsole(w)
	p.redis(w.redis, "AUTH "+w.appToken, "+OK;")

	const requests = 12
	for i := range requests {
		got, err := body(user.Get([]string{w.roundRobin, w.sticky}[i%2] + "/page"))
		if want := "for " + p.network.gateway(); err != nil || !strings.HasPrefix(got, want) {
			t.Fatalf("GET /page = %q, %v; want %q", got, err, want)
		}
	}
	if got := fetches.Load(); got >= requests {
		t.Errorf("the origin got %d of %d requests, want fewer", got, requests)
	}

	testkit.Eventually(t, maxWait, func() error {
		query := url.QueryEscape(`sum(up{job="klatch"})`)
		got, err := body(user.Get("http://127.0.0.1:9090/api/v1/query?query=" + query))
		if err != nil || !strings.Contains(got, `,"3"]`) {
			return fmt.Errorf("nodes that Prometheus scrapes = %s, %v; want 3", got, err)
		}
		return nil
	})
	for _, name := range []string{"cluster_secret", "admin_token", "app_token", "store_password"} {
		if _, err := p.exec("prometheus cat /run/secrets/" + name); err == nil {
			t.Errorf("Prometheus can read %s", name)
		}
	}

	// Grafana and Couchbase cannot run here, so only check that their containers can read their passwords.
	services = composeConfig(t, os.DevNull, append(variables, withCouchbase)...)
	for name, c := range map[string]struct{ files, want string }{
		"grafana":        {"$GF_SECURITY_ADMIN_PASSWORD__FILE", grafana},
		"couchbase-init": {"$ADMIN_PASSWORD_FILE $STORE_PASSWORD_FILE", store},
	} {
		s := services[name]
		s.Entrypoint = []string{"sh", "-c", "cat " + c.files}
		reader := p.create(name, s)
		reader.start()
		if reader.wait(); !strings.Contains(reader.log(), c.want) {
			t.Errorf("%s reads %q, want %q", name, reader.log(), c.want)
		}
	}
}
