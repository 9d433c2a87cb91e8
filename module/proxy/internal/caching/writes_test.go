package caching

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/purge"
	"klatch/internal/record"
	"klatch/internal/testkit/fake"
	"klatch/proto"
	durable "klatch/store/memory"
)

// However many URLs are written, each write purges only its own URL, on all nodes.
func TestWritesPurgeOnlyTheirURL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		truth := durable.New(durable.Options{})
		t.Cleanup(func() { _ = truth.Close() }) // never fails
		var content atomic.Int64
		var registers [2]*purge.Register
		var nodes [2]*testProxy
		for i := range nodes {
			toPeer := fake.Publisher{Deliver: func(n proto.Notification) { registers[1-i].Apply(n) }}
			engine := record.New(record.Options{Store: truth, Publisher: toPeer})
			t.Cleanup(engine.Close)
			registers[i] = purge.New(engine, purge.Options{
				MaxGenerations: 256,
				Renew:          func(tenant string, epoch uint64) { nodes[i].RaiseEpochs(tenant, epoch) },
			})
			t.Cleanup(registers[i].Close)
			nodes[i] = newSimulatedProxy(t, func(w http.ResponseWriter, _ *http.Request) {
				set(w.Header(), "Cache-Control: max-age=3600")
				_, _ = io.WriteString(w, fmt.Sprint(content.Load()))
			}, func(o *Options) { o.Node, o.Purges = fmt.Sprint("n", i+1), registers[i] })
		}
		const pages = 20
		page := func(i int) string { return fmt.Sprint("http://shop.example/page/", i) }
		for _, p := range nodes {
			for i := range pages {
				send(p, http.MethodGet, page(i))
			}
		}
		var reads uint64
		for i := range 1000 {
			send(nodes[0], http.MethodPost, fmt.Sprint("http://shop.example/?", i))
			if i%64 == 63 { // the idle node must still read the purge generations
				deadline := time.Now().Add(30 * time.Second)
				for registers[1].Stats().Reads == reads {
					if time.Now().After(deadline) {
						t.Fatal("the other node did not read the purge generations")
					}
					time.Sleep(time.Millisecond)
				}
				reads = registers[1].Stats().Reads
			}
			if i%100 == 0 {
				content.Add(1)
				send(nodes[0], http.MethodPost, page(i/100))
			}
		}
		for n, p := range nodes {
			for i := range pages {
				reply := send(p, http.MethodGet, page(i))
				written := i < 10
				if hit := strings.Contains(reply.Header().Get("Cache-Status"), "; hit"); hit == written {
					t.Errorf("n%d, page %d: written %t, %s", n+1, i, written, reply.Header().Get("Cache-Status"))
				}
				if written && reply.Body.String() != "10" {
					t.Errorf("n%d, page %d is from before the write: %s", n+1, i, reply.Body)
				}
			}
		}
		if registers[0].Stats().Compactions == 0 {
			t.Error("Compactions = 0, want at least 1")
		}
	})
}

// After a purge during a fetch, new requests join the flight only if the purge does not cover the page.
func TestProxyCollapsesAcrossUnrelatedPurge(t *testing.T) {
	const page = "http://shop.example/page"
	for _, test := range []struct {
		purge   string // scope to purge
		fetches int64
	}{
		{"url:/other", 1},
		{"tag:other", 1},
		{"url:/page", 2},
		{"tag:news", 2},
		{"soft:tag:news", 2},
		{"", 2},
	} {
		t.Run(test.purge, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var fetches atomic.Int64
				reply := make(chan struct{})
				p := newSimulatedProxy(t, func(w http.ResponseWriter, r *http.Request) {
					fetches.Add(1)
					<-reply
					w.Header().Set("Cache-Tag", "news")
					cacheable("x")(w, r)
				})
				var requests sync.WaitGroup
				get := func() {
					requests.Go(func() { send(p, http.MethodGet, page) })
				}
				get()
				synctest.Wait()
				if _, err := p.opts.Purges.Purge(t.Context(), "shop", test.purge); err != nil {
					t.Fatal(err)
				}
				get()
				get()
				synctest.Wait()
				close(reply)
				requests.Wait()
				if n := fetches.Load(); n != test.fetches {
					t.Errorf("%d fetches, want %d", n, test.fetches)
				}
			})
		})
	}
}
