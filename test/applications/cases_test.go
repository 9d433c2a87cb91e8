//go:build e2e

package applications

import (
	"cmp"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// caseIntegrations adds the stock stores that cannot pass TestOverlaps.
var caseIntegrations = append(slices.Clone(integrations),
	integration{SpringSessionOnRedis(Jetty.Name), "non-sticky", "redis"},
	integration{SpringSessionOnRedis(WebFlux.Name), "non-sticky", "redis"},
	integration{Application{Tomcat.Name, Tomcat.Balancer, stockTomcatCommand}, "non-sticky", "memory"},
	integration{glassFishWith(webApp{name: "routes", changes: withoutKlatch}), "non-sticky", "memory"},
)

// stockTomcatCommand runs Tomcat with its own session manager.
func stockTomcatCommand(t testing.TB, s *Server) *exec.Cmd {
	cmd := tomcatCommand(t, s)
	if err := os.Remove(filepath.Join(cmd.Dir, "webapps/ROOT/META-INF/context.xml")); err != nil {
		t.Fatal(err)
	}
	return cmd
}

// How many cases run at once. Each takes a thread on both servers, and Gunicorn has 32.
const (
	slowCasesAtOnce  = 26
	otherCasesAtOnce = 4
)

// timedLimit is the grace period after a login. It is also shorter than the wait for a lock.
const timedLimit = 10 * time.Second

// TestCases runs testdata/cases.txt through each integration.
func TestCases(t *testing.T) {
	table := readCases(t)
	cpus := make(chan struct{}, runtime.GOMAXPROCS(0))
	for _, in := range caseIntegrations {
		t.Run(in.name(), func(t *testing.T) {
			t.Parallel()
			cpus <- struct{}{}
			t.Cleanup(func() { <-cpus })
			s := in.start(t)
			if in.sessions == "memory" {
				s.servers[1] = s.servers[0]
			}
			table.run(t, s, in, table.casesFor(in))
		})
	}
}

// runQuickCases runs the cases that pass on a machine of any speed.
func runQuickCases(t *testing.T, s *site) {
	table := readCases(t)
	in := integration{application: s.application, mode: s.mode}
	cases := slices.DeleteFunc(table.casesFor(in), func(c *testCase) bool {
		return c.story.is("timed") || c.story.is("slow")
	})
	table.run(t, s, in, cases)
}

// caseRun is one integration's run of the table.
type caseRun struct {
	site     *site
	in       integration
	statuses map[string]int       // of the failures
	mayFail  map[int]*atomic.Bool // the statuses with which a stock store may fail, and whether it has
}

func (table *caseTable) run(t *testing.T, s *site, in integration, cases []*testCase) {
	run := &caseRun{site: s, in: in, statuses: maps.Clone(failures), mayFail: map[int]*atomic.Bool{}}
	for _, rule := range table.rules {
		if rule.covers(in) {
			maps.Copy(run.statuses, rule.statuses)
			for _, status := range rule.mayFail {
				run.mayFail[status] = new(atomic.Bool)
			}
		}
	}

	var slow, others []*testCase
	lacking := map[*frameworkRule]int{}
	for _, c := range cases {
		switch {
		case c.lacking != nil:
			lacking[c.lacking]++
		case c.story.is("slow"):
			slow = append(slow, c)
		default:
			others = append(others, c)
		}
	}
	for rule, count := range lacking {
		t.Logf("%d cases do not apply, because %s", count, rule.reason)
	}

	var started, failed atomic.Int64
	var workers sync.WaitGroup
	runAll := func(cases []*testCase, atOnce int) {
		queue := make(chan *testCase, len(cases))
		for _, c := range cases {
			queue <- c
		}
		close(queue)
		for range atOnce {
			workers.Go(func() {
				for c := range queue {
					passed := t.Run(c.name, func(t *testing.T) {
						started.Add(1)
						run.play(t, c)
					})
					if !passed {
						failed.Add(1)
					}
				}
			})
		}
	}
	runAll(slow, slowCasesAtOnce)
	runAll(others, otherCasesAtOnce)
	workers.Wait()
	t.Logf("%d of %d cases failed", failed.Load(), started.Load())

	if int(started.Load()) < len(slow)+len(others) {
		return // -run has selected some
	}
	for status, seen := range run.mayFail {
		if !seen.Load() {
			t.Errorf("no request has failed with %d, so delete that may-fail from %s", status, casesFile)
		}
	}
}

// casePlayer plays one case.
type casePlayer struct {
	*caseRun
	t        *testing.T
	ann      string // the user's name in the application
	browser  browser
	old      browser // keeps the cookies from the start
	thief    browser
	requests map[string]*caseRequest

	winner *browser // has the browser's cookies, once a login, rotation or logout has changed its session
}

func (run *caseRun) play(t *testing.T, c *testCase) {
	p := &casePlayer{caseRun: run, t: t, ann: run.site.newUser(), requests: map[string]*caseRequest{}}
	p.browser = run.site.browser(t)
	began := time.Now()
	for _, st := range c.steps {
		if err := p.playStep(st); err != nil {
			t.Errorf("%s:%d: %s\n%v", casesFile, c.line, st.text, err)
		}
	}
	if took := time.Since(began); c.story.is("timed") && took > timedLimit {
		t.Errorf("%s:%d: took %v, want under %v", casesFile, c.line, took, timedLimit)
	}
	for name, r := range p.requests {
		if !r.checked {
			t.Errorf("%s:%d: the request %s has no end", casesFile, c.line, name)
		}
	}
}

func (p *casePlayer) playStep(st step) error {
	if session, ok := strings.CutPrefix(st.text, "given "); ok {
		p.createSession(strings.Fields(session))
		return nil
	}
	if st.commands == nil {
		return p.checkSession(st)
	}
	for _, command := range st.commands {
		words := strings.Fields(command)
		_, begins := kinds[words[0]]
		r := p.requests[st.actor]
		switch {
		case begins:
			p.requests[st.actor] = p.begin(st.actor, words[0], words[1:])
		case command == "revoke":
			p.site.klatch(p.t, "user", "logout", p.ann)
		case r == nil:
			p.t.Fatalf("%s: the request has not begun", st.text)
		case command == "return":
			r.letReturn()
		case command == "end":
			return p.end(r, st)
		default:
			p.runCommand(r, words)
		}
	}
	return nil
}

// createSession takes the words of a session, such as ann and cart=1.
func (p *casePlayer) createSession(words []string) {
	r := p.browser.at(1).remotePost()
	for _, attribute := range words[1:] {
		name, value, _ := strings.Cut(attribute, "=")
		r.Set(name, value)
	}
	if words[0] == "ann" {
		r.run("login", p.ann)
	}
	r.finish().want(p.t, http.StatusOK)
	p.old = p.browser.clone()
	p.thief = p.browser.clone()
}

// lateJar sends old cookies, like a request that left the browser before a login's response had arrived.
type lateJar struct {
	http.CookieJar
	old http.CookieJar
}

func (j lateJar) Cookies(u *url.URL) []*http.Cookie { return j.old.Cookies(u) }

func (p *casePlayer) begin(name, kind string, options []string) *caseRequest {
	r := &caseRequest{sender: p.browser}
	path := "/remote"
	for _, option := range options {
		switch option {
		case "locked":
			if !p.in.stock() {
				path = "/locked/remote"
			}
		case "thief":
			r.sender = p.thief
			r.byThief = true
		case "late", "queued":
		default:
			p.t.Fatalf("a request has no option %q", option)
		}
	}
	server := 1
	if name == "a" {
		server = 0
	}
	b := r.sender.at(server)
	if slices.Contains(options, "late") {
		b.jar = lateJar{b.jar, p.old.jar}
	}
	r.remote = b.sendRemote(kinds[kind].method, path, kinds[kind].status)
	if slices.Contains(options, "queued") {
		time.Sleep(timeToQueue)
	} else {
		r.waitForHandler()
	}
	return r
}

func (p *casePlayer) runCommand(r *caseRequest, words []string) {
	switch words[0] {
	case "add":
		sum := decode[int](p.t, r.do("get", words[1])) + decode[int](p.t, words[2])
		r.do("set", words[1], strconv.Itoa(sum))
	case "lock", "unlock":
		if !p.in.stock() {
			r.do(words...)
		}
	case "login", "rotate", "bind":
		r.changesLogin = true
		r.do(words[0], p.ann)
	case "logout", "destroy":
		r.changesLogin = true
		r.do(words...)
	default:
		r.do(words...)
	}
}

// end waits for a request's response, and checks it.
func (p *casePlayer) end(r *caseRequest, st step) error {
	response := r.end()
	st.want = cmp.Or(st.want, "saved")
	if err := p.checkResponse(r, response, st); err != nil {
		return fmt.Errorf("%w\n%s", err, response.summary)
	}
	if r.byThief || p.in.stock() {
		return nil
	}
	if st.want != "saved" && p.winner != nil && cookiesOf(r.cookies) != cookiesOf(*p.winner) {
		return fmt.Errorf("got Set-Cookie %q, want the winner's cookies to stay", response.header["Set-Cookie"])
	}
	if p.winner != nil || r.changesLogin {
		p.winner = &r.cookies
	}
	return nil
}

func (p *casePlayer) checkResponse(r *caseRequest, response page, st step) error {
	want := r.status
	switch {
	case p.in.stock() && !st.onStock:
		if seen := p.mayFail[response.status]; seen != nil {
			seen.Store(true)
			return nil
		}
		st.want = "saved"
	case st.failure() != "":
		want = p.statuses[st.failure()]
	case !slices.Contains([]string{"saved", "served", "dropped"}, st.want):
		return fmt.Errorf("unknown result %q", st.want)
	}
	if response.status != want {
		return fmt.Errorf("got status %d, want %d", response.status, want)
	}
	if wantTold := strings.HasPrefix(st.want, "told "); r.told != wantTold {
		return fmt.Errorf("got an error from save, lock or unlock: %t, want %t", r.told, wantTold)
	}
	return nil
}

func cookiesOf(b browser) string {
	var cookies []string
	for _, cookie := range b.jar.Cookies(cookieURL) {
		cookies = append(cookies, cookie.String())
	}
	slices.Sort(cookies)
	return strings.Join(cookies, "; ")
}

// checkSession checks what the next request with someone's cookies sees, on each server.
func (p *casePlayer) checkSession(st step) error {
	if p.in.stock() && !st.onStock {
		return nil
	}
	viewer, found := map[string]browser{"browser": p.browser, "thief": p.thief}[st.actor]
	if r := p.requests[st.actor]; r != nil && r.checked {
		viewer = r.cookies
	} else if !found {
		return fmt.Errorf("%s has no cookies", st.actor)
	}
	for server := range 2 {
		got := p.describeSession(viewer.clone().at(server))
		if want, anyAttributes := strings.CutSuffix(st.want, " ..."); anyAttributes && strings.HasPrefix(got, want) {
			continue
		}
		if got != st.want {
			return fmt.Errorf("got %s, on server %d", got, server+1)
		}
	}
	return nil
}

// describeSession returns a browser's session in the table's words.
func (p *casePlayer) describeSession(b browser) string {
	r := b.remote(http.MethodGet, http.StatusOK)
	words := []string{"guest"}
	if r.found {
		if user := decode[string](p.t, r.run("user")); user != "" {
			words[0] = strings.Replace(user, p.ann, "ann", 1)
		}
		values := r.Values()
		for _, name := range slices.Sorted(maps.Keys(values)) {
			words = append(words, name+"="+values[name])
		}
	}
	r.finish().want(p.t, http.StatusOK)
	return strings.Join(words, " ")
}

// timeToQueue lets a request reach the node, where it waits for a lock. If it takes longer, it finds the lock free and
// has the same result.
const timeToQueue = 200 * time.Millisecond

// caseRequest is a remote request that may fail at any time. Its handler throws the error of a refused command, like an
// application that catches nothing.
type caseRequest struct {
	*remote
	sender       browser
	byThief      bool
	changesLogin bool // it logs in, rotates or logs out

	waiting  bool  // its handler waits for a command
	returned bool  // its handler gets no more commands
	told     bool  // save, lock or unlock has returned an error
	page     *page // nil until the response has arrived

	checked bool    // the story has reached its end
	cookies browser // those of its sender at that time
}

// waitForHandler returns the handler's next result, unless the response comes first.
func (r *caseRequest) waitForHandler() (result string) {
	if r.waiting || r.page != nil {
		return ""
	}
	select {
	case result = <-r.results:
		r.waiting = true
	case p := <-r.response:
		r.page = &p
	}
	return result
}

// do runs a command, unless the request has failed.
func (r *caseRequest) do(words ...string) string {
	r.waitForHandler()
	result := r.send(strings.Join(words, " "))
	if result != "refused" {
		decode[any](r.t, result) // fails on the text of any other error
		return result
	}
	r.told = slices.Contains([]string{"save", "lock", "unlock"}, words[0])
	for r.page == nil {
		r.send("throw") // once for each block, and once for the handler
	}
	return ""
}

func (r *caseRequest) send(command string) string {
	if r.page != nil {
		return ""
	}
	r.commands <- command
	r.waiting = false
	return r.waitForHandler()
}

// letReturn ends the handler, but does not wait for the final save.
func (r *caseRequest) letReturn() {
	r.stopCommands()
	time.Sleep(timeToQueue)
}

func (r *caseRequest) stopCommands() {
	if !r.returned {
		r.waitForHandler()
		close(r.commands)
		r.returned = true
	}
}

func (r *caseRequest) end() page {
	r.stopCommands()
	for r.page == nil {
		r.waiting = false
		r.waitForHandler()
	}
	r.checked = true
	r.cookies = r.sender.clone()
	return *r.page
}
