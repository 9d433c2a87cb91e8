package appcache

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/telemetry/health"
)

func TestPagesAndSessionsEvictNoSmallWrittenValue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const maxBytes = 4 << 20
		c, page := newCluster(t, 2, maxBytes), strings.Repeat("x", 50<<10)
		r := c.begin(0)
		for i := range 5000 {
			r.write(Set, keyScope(i), "token", "stored")
		}
		r.write(Set, keyScope("written page"), page, "stored")
		for i := range 200 {
			r.fill(keyScope(fmt.Sprint("load", i)), page)
		}
		r.want(keyScope("written page"), page)
		for i := range 200 {
			r.write(afterMiss, keyScope(fmt.Sprint("page", i)), page, "stored")
		}
		for _, n := range c.nodes {
			before := n.bytes()
			n.ShareMemory(0)
			if after := n.bytes(); before > maxBytes || after > 5000*(entryBytes+8)+maxBytes/reservedPart {
				t.Errorf("%d bytes, and %d once the sessions need all, want the pages to yield", before, after)
			}
		}
		c.nodes[0].stop()
		r = c.begin(1)
		for i := range 5000 {
			r.want(keyScope(i), "token")
		}
		r.want(keyScope("page199"), page)
		if problems := c.nodes[1].opts.Problems.Now(); len(problems) > 0 {
			t.Errorf("the problems are %v, want none", problems)
		}
	})
}

func TestEvictionOfSmallWrittenValuesIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 1<<20)
		for i := range 5000 {
			c.begin(0).write(Set, keyScope(i), "token", "stored")
			c.begin(0).want(keyScope(0), "token")
		}
		c.begin(0).wantMiss(keyScope(1))
		c.nodes[0].wantProblem(health.CacheFull, "--memory")
	})
}

func TestExpiredValuesMakeRoomBeforeValidOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, token := newCluster(t, 1, 1<<20), keyScope("token")
		c.begin(0).write(Set, token, "revoked", "stored")
		for i := range 6000 { // as a throttle's counters
			r, item := c.begin(0), itemOf(keyScope(i), "1")
			item.TTL = 1000
			r.send(putOf(r.Header, Add, item))
			time.Sleep(10 * time.Millisecond)
		}
		c.begin(0).want(token, "revoked")
	})
}

func TestHolderKeepsWhatTheLeaderWouldEvictLast(t *testing.T) {
	page := strings.Repeat("x", 3<<10)
	moves := map[string]func(c *testCluster){
		"takeover": func(c *testCluster) { c.nodes[0].stop() },
		"copy":     func(c *testCluster) { c.nodes[1].leave(); c.join(); c.settle(); c.nodes[0].leave() },
		"save":     func(c *testCluster) { c.restart(func() {}) },
	}
	for name, move := range moves {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 2, 1<<20)
				flood := func(from, to int) {
					for i := from; i < to; i++ {
						c.withRole(Leader).begin().write(Set, keyScope(i), page, "stored")
					}
				}
				for round := range 10 { // the first 20 values stay in use
					flood(100*round, 100*round+100)
					for i := range 20 {
						c.begin(0).want(keyScope(i), page)
					}
				}
				move(c)
				c.settle()
				if name != "takeover" { // a backup has the values, but knows nothing of their reads
					flood(1000, 1150)
				}
				for i := range 20 {
					c.withRole(Leader).begin().want(keyScope(i), page)
				}
			})
		})
	}
}

func TestTenantEvictsOnlyItsOwnValues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 1<<20)
		c.begin(0).write(Add, keyScope("lock"), "mine", "stored")
		for i := range 5000 {
			reply, _ := c.nodes[0].Check(t.Context(), "busy", CheckRequest{Application: products.Application})
			req := putOf(Header{Name: products, Position: reply.Position}, Set, itemOf(keyScope(i), "token"))
			if _, err := c.nodes[0].Put(t.Context(), "busy", req); err != nil {
				t.Fatal(err)
			}
		}
		c.nodes[0].wantProblem(health.CacheFull, "--memory")
		c.begin(0).want(keyScope("lock"), "mine")
	})
}

func TestLeaveFailsIfTheHeirHasHadNoRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 8<<20)
		c.join(func(o *Options) { o.MaxBytes = 1 << 20 })
		c.settle()
		for i := range 5000 {
			c.begin(0).write(Set, keyScope(i), "token", "stored")
		}
		if err := c.nodes[0].tryLeave(); err == nil || !strings.Contains(err.Error(), "as much memory") {
			t.Errorf("Leave() = %v, want an error that names the cause", err)
		}
	})
}
