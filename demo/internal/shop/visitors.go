package shop

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"klatch/internal/clock"
	"klatch/internal/loadgen"
)

const (
	// GroupSize is the number of visitors in a [Group].
	GroupSize = 10

	maxThinkTime   = 2 * time.Second
	requestTimeout = 5 * time.Second
	// maxVisit ends a visit before its session can expire, as it would while the machine is asleep.
	maxVisit = 10 * time.Minute

	products = "assam chai darjeeling jasmine matcha oolong rooibos sencha"
)

// Report describes what the visitors of a [Group] have seen.
type Report struct {
	Name     string            `json:"name"`
	URL      string            `json:"url"`
	Nodes    [GroupSize]string `json:"nodes"` // the node that last served each visitor
	Requests int               `json:"requests"`
	Retries  int               `json:"retries"` // failed requests, which the visitors repeat
	Lost     int               `json:"lost"`    // responses with the wrong user or cart
}

// Group is the visitors who use one load balancer. It is safe for concurrent use.
type Group struct {
	mu     sync.Mutex // guards report, whose Name and URL never change
	report Report
}

// NewGroup returns visitors of the shop at url. Their user names start with name.
func NewGroup(name, url string) *Group { return &Group{report: Report{Name: name, URL: url}} }

// Report returns what the visitors have seen so far.
func (g *Group) Report() Report {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.report
}

// Run sends about one request per visitor and second, until ctx is done.
func (g *Group) Run(ctx context.Context) {
	transport := &http.Transport{MaxIdleConnsPerHost: GroupSize}
	defer transport.CloseIdleConnections()
	g.run(ctx, transport)
}

func (g *Group) run(ctx context.Context, transport http.RoundTripper) {
	runner := &loadgen.Runner{Client: &http.Client{Transport: transport, Timeout: requestTimeout}}
	loadgen.Workload{Clients: GroupSize, Do: func(index, _ int) {
		v := visitor{group: g, index: index, runner: runner, header: http.Header{}}
		v.visit(ctx)
	}}.Run(ctx)
}

// step is a request, and the session that it must result in.
type step struct {
	method, path string
	want         *receipt // nil if the request does not use the session
}

// plan returns the steps of a visit, which takes about a minute: log in, browse, fill the cart, and log out.
func plan(user string) []step {
	steps := []step{{http.MethodPost, "login/" + user, &receipt{User: user}}}
	wishes := strings.Fields(products)
	rand.Shuffle(len(wishes), func(i, j int) { wishes[i], wishes[j] = wishes[j], wishes[i] })
	for i := range 2 + rand.N(len(wishes)-1) {
		want := &receipt{User: user, Cart: wishes[:i+1]}
		steps = append(steps, step{http.MethodPut, "cart/" + wishes[i], want}, step{http.MethodGet, "catalog", nil})
		for range 5 + rand.N(10) {
			steps = append(steps, step{http.MethodGet, "cart", want})
		}
	}
	return append(steps, step{http.MethodPost, "logout", &receipt{}})
}

// visitor is a browser during one visit.
type visitor struct {
	group  *Group
	index  int // in the group
	runner *loadgen.Runner
	header http.Header // holds the session cookie
}

// visit follows a plan, and repeats each request until it succeeds. It ends early if the session is lost.
func (v visitor) visit(ctx context.Context) {
	steps := plan(fmt.Sprintf("%s-visitor-%d", v.group.report.Name, v.index+1))
	began := time.Now().Round(0) // wall time, which includes sleep
	for len(steps) > 0 && clock.Sleep(ctx, rand.N(maxThinkTime)) == nil && time.Since(began) < maxVisit {
		want := steps[0].want
		got, err := v.send(ctx, steps[0])
		lost := err == nil && want != nil && (got.User != want.User || !slices.Equal(got.Cart, want.Cart))
		v.record(got.Node, lost, err)
		if lost {
			return
		}
		if err == nil {
			steps = steps[1:]
		}
	}
}

func (v visitor) send(ctx context.Context, s step) (got receipt, _ error) {
	request := loadgen.Request{Method: s.method, URL: v.group.report.URL + "/shop/" + s.path, Header: v.header}
	if s.want != nil {
		request.JSON = &got
	}
	response, err := v.runner.Try(ctx, request)
	if err != nil {
		return got, err
	}
	for _, cookie := range response.Cookies {
		v.header.Set("Cookie", cookie.Name+"="+cookie.Value)
	}
	return got, nil
}

func (v visitor) record(node string, lost bool, err error) {
	v.group.mu.Lock()
	defer v.group.mu.Unlock()
	report := &v.group.report
	report.Requests++
	switch {
	case err != nil:
		report.Retries++
	case lost:
		report.Lost++
	case node != "":
		report.Nodes[v.index] = node
	}
}
