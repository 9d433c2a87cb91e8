package actions

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"klatch/cluster"
	"klatch/proto"
)

// site connects three nodes in one process. A node's name is its index.
type site struct {
	nodes   []*Turns
	muxes   []cluster.Mux
	frozen  [3]atomic.Bool
	delay   atomic.Int64 // of the next call
	calls   atomic.Int64
	ids     atomic.Int64
	version atomic.Uint64
}

func onSite(t *testing.T, test func(t *testing.T, s *site)) {
	synctest.Test(t, func(t *testing.T) {
		s := &site{muxes: make([]cluster.Mux, 3)}
		for i := range s.muxes {
			node := NewTurns(Options{Node: strconv.Itoa(i), Peers: s, IDOf: func(name string) string { return name }})
			node.Register(&s.muxes[i])
			t.Cleanup(node.Close)
			s.nodes = append(s.nodes, node)
		}
		test(t, s)
	})
}

func (s *site) Members() (members []cluster.Member) {
	for i := range s.nodes {
		meta := proto.NodeMeta{State: proto.Ready}
		members = append(members, cluster.Member{Name: strconv.Itoa(i), Alive: true, Meta: meta})
	}
	return members
}

func (s *site) Invoke(ctx context.Context, member string, m cluster.MethodSpec, body []byte) ([]byte, error) {
	s.calls.Add(1)
	time.Sleep(time.Duration(s.delay.Swap(0)))
	i, _ := strconv.Atoi(member)
	if s.frozen[i].Load() {
		time.Sleep(m.AckTimeout)
		return nil, errors.New("frozen")
	}
	return s.muxes[i].Serve(ctx, m.Name, body)
}

// action returns a POST, unless the path follows "GET ".
func (s *site) action(path string) *Action {
	r := Request{ID: fmt.Sprint(s.ids.Add(1)), Session: "ann", Method: "POST"}
	if link, isLink := strings.CutPrefix(path, "GET "); isLink {
		r.Method, path = "GET", link
	}
	r.Path, r.Query, _ = strings.Cut(path, "?")
	return New(r)
}

// owner returns the index of the node that owns Ann's turn.
func (s *site) owner() int {
	i, _ := strconv.Atoi(s.nodes[0].owners(ann)[0])
	return i
}

var ann = Affinity{Key: "ann's secret"}

// post is a request of Ann's.
type post struct {
	path    string
	after   time.Duration // from the start of the burst
	takes   time.Duration
	pattern string
	shows   bool // it is a GET that does not redirect
	use     Use
	node    int
}

// serve runs a request as a client does, and returns how long it has waited.
func (s *site) serve(p post) time.Duration {
	began, node, a := time.Now(), s.nodes[p.node], s.action(p.path)
	for calls := 0; calls <= 3 && node.Take(context.Background(), a, ann, calls > 0).Busy; {
		calls++
	}
	waited := time.Since(began)
	time.Sleep(p.takes)
	if p.use.changes() {
		version := proto.Version(s.version.Add(1))
		node.Changed(a, Change{Pattern: p.pattern, Use: p.use, Version: version, Last: true, Redirects: !p.shows})
	}
	node.Return(a, p.pattern)
	return waited
}

// burst sends overlapping requests, in their order, and returns their waits.
func (s *site) burst(posts ...post) []time.Duration {
	waits := make([]time.Duration, len(posts))
	var running sync.WaitGroup
	for i, p := range posts {
		running.Go(func() {
			time.Sleep(p.after)
			waits[i] = s.serve(p)
		})
		synctest.Wait()
	}
	running.Wait()
	synctest.Wait()
	return waits
}

// teach sends a request several times, one after another.
func (s *site) teach(times int, p post) {
	for range times {
		s.burst(p)
	}
}

func wantWaits(t *testing.T, when string, got []time.Duration, seconds ...float64) {
	t.Helper()
	want := make([]time.Duration, len(seconds))
	for i, s := range seconds {
		want[i] = time.Duration(s * float64(time.Second)).Round(time.Millisecond)
	}
	if !slices.Equal(got, want) {
		t.Errorf("waits %s = %v, want %v", when, got, want)
	}
}

const quarter = time.Second / 4

func updates(name string) Use { return Use{AttributesOf(name), AttributesOf(name)} }

var (
	onCart = updates("cart")

	upload = post{path: "/upload", takes: quarter, use: onCart}
	pay    = post{path: "/pay", takes: 5 * time.Second, use: onCart}
	query  = post{path: "/graphql", takes: quarter}
	poll   = post{path: "/poll", takes: 30 * time.Second}
	cart   = post{path: "/cart", use: onCart}
)
