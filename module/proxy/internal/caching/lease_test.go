package caching

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"klatch/cluster"
	"klatch/proto"
)

// fakePeers implements cluster.Peers for in-process proxies. The node named by mute is unreachable.
type fakePeers struct {
	nodes map[string]*testProxy
	mute  *atomic.Pointer[string]
}

func (f *fakePeers) Members() (members []cluster.Member) {
	for _, name := range slices.Sorted(maps.Keys(f.nodes)) {
		members = append(members, cluster.Member{Name: name, Alive: true, Meta: proto.NodeMeta{State: proto.Ready}})
	}
	return members
}

func (f *fakePeers) Invoke(ctx context.Context, member string, m cluster.MethodSpec, body []byte) ([]byte, error) {
	if mute := f.mute.Load(); mute != nil && *mute == member {
		return nil, cluster.ErrUnreachable
	}
	var mux cluster.Mux
	f.nodes[member].Register(&mux)
	return mux.Serve(ctx, m.Name, body)
}

// threeProxies returns three nodes that share their purges and origin. mute makes a node unreachable to its peers. Call
// it in a synctest bubble: in real time, a slow reply would cause an extra fetch.
func threeProxies(
	t *testing.T, origin http.HandlerFunc, options ...func(*Options),
) (nodes map[string]*testProxy, mute func(name string)) {
	nodes = map[string]*testProxy{}
	var muted atomic.Pointer[string]
	common := &fakePurges{scopes: map[string]uint64{}}
	for _, name := range []string{"n1", "n2", "n3"} {
		nodes[name] = newSimulatedProxy(t, origin, append([]func(*Options){func(o *Options) {
			o.Node, o.Purges, o.Peers = name, common, &fakePeers{nodes, &muted}
		}}, options...)...)
	}
	return nodes, func(name string) { muted.Store(&name) }
}

func send(p *testProxy, method, target string, fields ...string) *httptest.ResponseRecorder {
	reply := httptest.NewRecorder()
	request := httptest.NewRequest(method, target, nil)
	request.RemoteAddr = "127.0.0.1:1"
	set(request.Header, fields...)
	p.ServeHTTP(reply, request)
	return reply
}

func TestPeersShareOneFetch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var fetches atomic.Int64
		nodes, _ := threeProxies(t, func(w http.ResponseWriter, r *http.Request) {
			fetches.Add(1)
			cacheable("x")(w, r)
		})
		for i := range 20 {
			fetches.Store(0)
			var requests sync.WaitGroup
			for _, p := range nodes {
				for range 5 {
					requests.Go(func() {
						reply := send(p, http.MethodGet, fmt.Sprint("http://shop.example/", i))
						if reply.Body.String() != "x" {
							t.Errorf("got %d %q, want x", reply.Code, reply.Body)
						}
					})
				}
			}
			requests.Wait()
			if n := fetches.Load(); n != 1 {
				t.Errorf("round %d: %d fetches, want 1", i, n)
			}
		}
	})
}

func TestUnreachablePeerAddsNoDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes, mute := threeProxies(t, cacheable("x"))
		mute("n2")
		began := time.Now()
		for i := range 20 { // n2 owns a third of these URLs
			for _, name := range []string{"n1", "n3"} {
				reply := send(nodes[name], http.MethodGet, fmt.Sprint("http://shop.example/", i))
				if reply.Body.String() != "x" {
					t.Errorf("%s returned %d %q, want x", name, reply.Code, reply.Body)
				}
			}
		}
		if took := time.Since(began); took > 0 {
			t.Errorf("the requests waited for %v, want 0", took)
		}
	})
}

func TestCacheStatusListsUnconfirmedNodes(t *testing.T) {
	for details, want := range map[bool]string{
		true: `klatch-n1; fwd=method; detail="unconfirmed by n2 n3"`, false: "klatch; fwd=method",
	} {
		p := newProxy(t, cacheable("x"), func(o *Options) {
			o.Purges.(*fakePurges).slow, o.Details = []string{"n2", "n3"}, details
		})
		if got := send(p, http.MethodPut, "http://shop.example/a").Header().Get("Cache-Status"); got != want {
			t.Errorf("the writer gets %s, want %s", got, want)
		}
	}
}

func TestPurgeReachesPeers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var content atomic.Int64
		nodes, _ := threeProxies(t, func(w http.ResponseWriter, r *http.Request) {
			cacheable(fmt.Sprint(content.Load()))(w, r)
		})
		const target = "http://shop.example/a"
		for i := range 5 {
			for name, p := range nodes {
				if got := send(p, http.MethodGet, target).Body.String(); got != fmt.Sprint(i) {
					t.Errorf("after purge %d, %s returned stale body %q", i, name, got)
				}
			}
			content.Add(1)
			if reply := send(nodes["n2"], "PURGE", target); reply.Code != http.StatusOK {
				t.Fatalf("PURGE: %d %s", reply.Code, reply.Body)
			}
		}
	})
}

func TestProxyDoesNotShareCookieFrom304(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var late, clients atomic.Int64
		now := func() time.Time { return time.Now().Add(time.Duration(late.Load())) }
		nodes, _ := threeProxies(t, func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Date", now().UTC().Format(http.TimeFormat))
			w.Header().Set("Cache-Control", "max-age=60")
			w.Header().Set("ETag", `"1"`)
			if r.Header.Get("If-None-Match") != "" {
				w.Header().Set("Set-Cookie", fmt.Sprint("session=", clients.Add(1)))
				w.WriteHeader(http.StatusNotModified)
			}
		})
		for _, p := range nodes {
			p.opts.Now = now
		}
		for i := range 10 { // spread the URLs across all owners
			target := fmt.Sprint("http://shop.example/", i)
			late.Store(0)
			send(nodes["n1"], http.MethodGet, target)
			late.Store(int64(2 * time.Minute))
			seen := map[string]bool{}
			for _, name := range []string{"n1", "n2", "n3", "n1", "n2", "n3"} {
				cookie := send(nodes[name], http.MethodGet, target).Header().Get("Set-Cookie")
				if cookie != "" && seen[cookie] {
					t.Errorf("%s served cookie %s to a second client", name, cookie)
				}
				seen[cookie] = true
			}
			if delete(seen, ""); len(seen) == 0 {
				t.Errorf("%s: no client got a cookie, want at least one", target)
			}
		}
	})
}

func TestProxyIsolatesTenants(t *testing.T) {
	sites := map[string]*Site{}
	var fetches atomic.Int64
	for _, tenant := range []string{"a", "b"} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			fetches.Add(1)
			cacheable("of "+tenant)(w, r)
		}))
		t.Cleanup(server.Close)
		sites[tenant] = &Site{Tenant: tenant, Origin: originsOf(t, server.URL)}
	}
	p := newProxy(t, nil, func(o *Options) {
		o.Purges = tenantPurges{"a": {scopes: map[string]uint64{}}, "b": {scopes: map[string]uint64{}}}
	})
	p.siteOf = func(r *http.Request) *Site { return cmp.Or(sites[r.Header.Get("Tenant")], &Site{}) }
	as := func(tenant, method string) *httptest.ResponseRecorder {
		request := httptest.NewRequest(method, "http://same.example/same", nil)
		request.Header.Set("Tenant", tenant)
		request.RemoteAddr = "127.0.0.1:1"
		reply := httptest.NewRecorder()
		p.ServeHTTP(reply, request)
		return reply
	}
	for range 2 {
		for tenant := range sites {
			if got := as(tenant, http.MethodGet).Body.String(); got != "of "+tenant {
				t.Errorf("tenant %s got %q, want its own page", tenant, got)
			}
		}
	}
	as("a", "PURGE")
	for tenant, want := range map[string]string{"a": "fwd", "b": "hit"} {
		if got := as(tenant, http.MethodGet).Header().Get("Cache-Status"); !strings.Contains(got, want) {
			t.Errorf("after a purge by a, %s gets %s, want %s", tenant, got, want)
		}
	}
	if reply := as("nobody", http.MethodGet); reply.Code != http.StatusMisdirectedRequest {
		t.Errorf("unknown tenant: status = %d, want 421", reply.Code)
	}
}
