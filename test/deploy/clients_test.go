//go:build e2e

package deploy

import (
	"bufio"
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"
)

// welcome holds the details from the startup message in the log.
type welcome struct {
	roundRobin, sticky, console, api, redis string
	adminToken, appToken                    string      // output of the commands that the message suggests
	tls                                     *tls.Config // trusts the CA that the message names; nil without TLS
}

var welcomeText = regexp.MustCompile(`(?s)klatch is ready.*?(http://\S+) +round robin\s+(http://\S+) +sticky\s+` +
	`Console: (\S+).*?docker compose exec ([^\n]+).*?KLATCH_NODES=(\S+).*?docker compose exec -T ([^)]+)` +
	`.*?rediss?://(\S+)[^\n]*\n[^\n]*\n(?:\n|These.*?docker compose cp (\S+))`)

func (p *project) welcome() welcome {
	p.t.Helper()
	var m []string
	eventually(p.t, func() error {
		m = welcomeText.FindStringSubmatch(p.compose("logs", "--no-log-prefix", "haproxy"))
		if m == nil {
			return fmt.Errorf("the log of haproxy does not match %s", welcomeText)
		}
		return nil
	})
	admin, err := p.exec(m[4])
	check(p.t, err)
	app, err := p.exec(m[6])
	check(p.t, err)
	w := welcome{
		roundRobin: m[1], sticky: m[2], console: m[3], api: m[5], redis: m[7], adminToken: admin, appToken: app,
	}
	if m[8] != "" {
		dir := p.t.TempDir()
		p.compose("cp", m[8], dir)
		ca, err := os.ReadFile(dir + "/ca.pem")
		check(p.t, err)
		w.tls = &tls.Config{RootCAs: x509.NewCertPool(), ServerName: "127.0.0.1"}
		w.tls.RootCAs.AppendCertsFromPEM(ca)
	}
	return w
}

// transport connects to the nodes' published ports.
func (w welcome) transport() *http.Transport {
	return &http.Transport{DisableKeepAlives: true, TLSClientConfig: w.tls}
}

// get calls a node from the host.
func (w welcome) get(address, token string) (string, error) {
	request, err := http.NewRequest(http.MethodGet, address, nil)
	if err != nil {
		return "", err
	}
	request.Header.Set("Authorization", "Bearer "+token)
	client := http.Client{Transport: w.transport(), Timeout: time.Minute}
	return body(client.Do(request))
}

// wantSessions checks the length of a list of sessions.
func (w welcome) wantSessions(t *testing.T, address, token string, want int) {
	t.Helper()
	text, err := w.get(address, token)
	check(t, err)
	var list struct{ Sessions []any }
	check(t, json.Unmarshal([]byte(text), &list))
	if got := len(list.Sessions); got != want {
		t.Errorf("GET %s has %d sessions, want %d", address, got, want)
	}
}

// browser is an HTTP client on the host, with a cookie jar.
type browser struct {
	*http.Client
	session string
	visits  int
}

func newBrowser() *browser {
	jar, _ := cookiejar.New(nil) // never fails
	transport := &http.Transport{DisableKeepAlives: true}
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

// await loads a page until it contains want.
func (b *browser) await(t *testing.T, address, want string) {
	t.Helper()
	eventually(t, func() error {
		if got, err := body(b.Get(address)); err != nil || !strings.Contains(got, want) {
			return fmt.Errorf("GET %s = %s, %v; want %s", address, got, err, want)
		}
		return nil
	})
}

// visit loads the demo page and returns the node that served it, retrying while the site is unavailable, as after a
// restart. The session must persist and include all acknowledged visits.
func (b *browser) visit(t *testing.T, address string) (node string) {
	t.Helper()
	var text string
	attempts := 0 // failed attempts may still count as visits
	eventually(t, func() (err error) {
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
	b := newBrowser()
	b.Transport = navigation{w.transport()}
	eventually(t, func() error {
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
func (p *project) redis(w welcome, commands, want string) {
	p.t.Helper()
	eventually(p.t, func() error {
		conn, err := net.Dial("tcp", w.redis)
		if err != nil {
			return err
		}
		defer conn.Close()
		if w.tls != nil {
			conn = tls.Client(conn, w.tls)
		}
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
	eventually(p.t, func() error {
		const want = "The data is on n1, n2 and n3; any one of them may fail."
		if got, err := p.exec("klatch1 /klatch status"); err != nil || !strings.Contains(got, want) {
			return fmt.Errorf("klatch status = %s, %v; want %q", got, err, want)
		}
		return nil
	})
}

// site is a running project that holds the sessions of some users and a Redis key.
type site struct {
	*project
	welcome welcome
	users   []*browser
}

// populate writes the site's data through the given number of nodes.
func (p *project) populate(w welcome, nodes int) *site {
	p.t.Helper()
	s := &site{project: p, welcome: w}
	for range 20 {
		s.users = append(s.users, newBrowser())
	}
	p.redis(w, "AUTH "+w.appToken+";SET greeting hello", "+OK;+OK;")
	s.verify(nodes)
	return s
}

// verify checks that the data is fully replicated, and that the given number of nodes serve it.
func (s *site) verify(nodes int) {
	s.t.Helper()
	s.awaitReplicated()
	s.checkData(nodes)
}

// checkData checks that the given number of nodes serve the site, and that no data is lost.
func (s *site) checkData(nodes int) {
	s.t.Helper()
	eventually(s.t, func() error { // HAProxy takes a moment to find a node
		roundRobin := s.users[0].servedBy(s.t, s.welcome.roundRobin)
		sticky := s.users[0].servedBy(s.t, s.welcome.sticky)
		if roundRobin != nodes || sticky != 1 {
			return fmt.Errorf("%d nodes serve the round-robin port and %d the sticky one, want %d and 1",
				roundRobin, sticky, nodes)
		}
		return nil
	})
	for _, user := range s.users {
		user.visit(s.t, s.welcome.roundRobin)
	}
	s.redis(s.welcome, "AUTH "+s.welcome.appToken+";GET greeting", "+OK;$5;hello;")
}
