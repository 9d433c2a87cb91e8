package appcache

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestHandoverKeepsWrittenValuesAndResults(t *testing.T) {
	together := func(steps ...func()) {
		var all sync.WaitGroup
		for _, step := range steps {
			all.Go(step)
		}
		all.Wait()
	}
	for name, change := range map[string]func(c *testCluster){
		"join":                 func(c *testCluster) { c.join(time.Second) },
		"leave":                func(c *testCluster) { c.nodes[2].leave() },
		"join and leave again": func(c *testCluster) { c.join(0).leave() },
		"rolling restart": func(c *testCluster) {
			for _, n := range c.running() {
				n.leave()
				c.join(100 * time.Millisecond)
			}
		},
		"two join":  func(c *testCluster) { together(func() { c.join(0) }, func() { c.join(0) }) },
		"two leave": func(c *testCluster) { together(c.nodes[1].leave, c.nodes[2].leave) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 3, 64<<20)
				padding := strings.Repeat("x", 100<<10) // for several pages
				var increments []PutRequest
				for i := range 60 {
					r := c.begin(i % 3)
					r.write(Set, keyScope(i), fmt.Sprint(padding, i), "stored", teaTag)
					counter := keyScope(fmt.Sprint("count", i))
					r.write(Add, counter, "0", "stored")
					increments = append(increments, putOf(r.Header, Incr, itemOf(counter, "1")))
					r.send(increments[i])
				}
				change(c)
				nodes := c.running()
				for i := range 60 {
					r := request{t: t, node: nodes[i%len(nodes)].Service, Header: Header{Name: products}}
					r.check()
					r.want(keyScope(i), fmt.Sprint(padding, i))
					if got := r.send(increments[i]); got != "1" {
						t.Errorf("a repeated incr = %s, want 1", got)
					}
					r.write(Incr, keyScope(fmt.Sprint("count", i)), "1", "2")
				}
			})
		})
	}
}

func TestHandoverKeepsLoadedCounter(t *testing.T) {
	onCluster(t, func(_ *testing.T, c *testCluster, key string) {
		c.begin(0).fill(key, "5")
		c.nodes[2].leave()
		c.begin(0).write(Incr, key, "1", "6")
	})
}

func TestHandoverKeepsResultsOfKeyWithLoadedValue(t *testing.T) {
	onCluster(t, func(t *testing.T, c *testCluster, key string) {
		r := c.begin(0)
		abandoned := putOf(r.Header, Incr, itemOf(key, "1"))
		r.send(abandoned)
		r.fill(key, "loaded")
		c.nodes[2].leave()
		c.begin(0).write(Set, key, "7", "stored")
		if got := r.send(abandoned); got != "missing" {
			t.Errorf("the repeated incr = %s, want missing, as the first time", got)
		}
	})
}

// A restarted node serves the API at once, and a client that has not noticed the restart calls it.
func TestStartingNodeOwnsNoKeyBeforeItKnowsItsPeers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, 64<<20)
		r := c.begin(0)
		for i := range 20 {
			r.write(Add, keyScope(i), "first", "stored")
		}
		r.check()
		n := c.add()
		setAlone := func(alone bool) {
			c.mu.Lock()
			defer c.mu.Unlock()
			n.alone = alone
		}
		setAlone(true)
		var calls sync.WaitGroup
		for i := range 20 {
			early := request{t: t, node: n.Service, Header: r.Header}
			calls.Go(func() {
				if i%2 == 0 {
					early.write(Add, keyScope(i), "second", "exists")
				}
				early.want(keyScope(i), "first")
			})
		}
		time.Sleep(100 * time.Millisecond)
		setAlone(false)
		if err := n.Join(t.Context()); err != nil {
			t.Error(err)
		}
		calls.Wait()
	})
}
