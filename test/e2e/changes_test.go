//go:build e2e

package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"klatch/bench/launch"
	"klatch/internal/loadgen"
	"klatch/internal/testkit/testcluster"
)

// shop is a CouchDB-compatible database behind three nodes, which publish its change feed as events. Document IDs have
// the form USER:NAME.
type shop struct {
	nodes
	t        *testing.T
	database string
	revision map[string]string
}

// startDatabase runs a database with the given name until the test ends, and returns its address.
func startDatabase(t *testing.T, name string) string {
	t.Helper()
	started, stop, stopped := make(chan string), make(chan struct{}), make(chan error, 1)
	go func() {
		defer close(started)
		_, err := loadgen.Run(context.Background(), t.Logf, func(r *loadgen.Runner, _ *any) {
			started <- launch.Database(r, filepath.Dir(binary(t)), name)
			<-stop
		})
		stopped <- err
	}()
	address, ok := <-started
	if !ok {
		t.Fatal(<-stopped)
	}
	t.Cleanup(func() {
		close(stop)
		if err := <-stopped; err != nil {
			t.Error(err)
		}
	})
	return address
}

func openShop(t *testing.T) *shop {
	t.Helper()
	base := "http://" + startDatabase(t, "shop")
	t.Parallel() // only now, because PouchDB may miss its startup deadline on a busy machine
	s := &shop{t: t, database: base + "/shop", revision: map[string]string{}}
	s.nodes = startNodes(t, 3, "--origin", base, "--rules", "[{default-ttl: 1h}]",
		"--changes.feed", s.database, "--changes.match", "([^:]*):.*", "--changes.user", "$1")
	s.watching()
	return s
}

// watching waits for a node to own the change feed and returns it.
func (s *shop) watching() (holder *node) {
	s.t.Helper()
	testcluster.Eventually(s.t, func() error {
		for _, n := range s.nodes {
			if strings.Contains(n.Metrics(), "\nklatch_changes_watching 1\n") {
				holder = n
				return nil
			}
		}
		return fmt.Errorf("no node publishes the changes")
	})
	return holder
}

// put writes n to a document. base is the database URL, either direct or through a node's proxy.
func (s *shop) put(base, id string, n int) {
	s.t.Helper()
	body, err := json.Marshal(map[string]any{"n": n})
	if revision := s.revision[id]; err == nil && revision != "" {
		body, err = json.Marshal(map[string]any{"n": n, "_rev": revision})
	}
	if err != nil {
		s.t.Fatal(err)
	}
	got := send(s.t, http.MethodPut, base+"/"+id, string(body), []int{http.StatusCreated},
		"Content-Type: application/json")
	var written struct{ Rev string }
	if err := json.Unmarshal(got.body, &written); err != nil {
		s.t.Fatal(err)
	}
	s.revision[id] = written.Rev
}

// read returns the number in a document, fetched through a node's proxy.
func (s *shop) read(n *node, id string) int {
	s.t.Helper()
	got := send(s.t, http.MethodGet, "http://"+n.Proxy+"/shop/"+id, "", ok)
	var document struct{ N int }
	if err := json.Unmarshal(got.body, &document); err != nil {
		s.t.Fatal(err)
	}
	return document.N
}

// changed returns the URLs of all events received so far, in order.
func (d *device) changed() (urls []string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, e := range d.events {
		urls = append(urls, e.URLs...)
	}
	return urls
}

// awaitChanges waits until the device has received want changes. It fails the test if there are more.
func (d *device) awaitChanges(want int) {
	d.t.Helper()
	testcluster.Eventually(d.t, func() error {
		if got := len(d.changed()); got < want {
			return fmt.Errorf("got %d of %d changes", got, want)
		}
		return nil
	})
	if got := d.changed(); len(got) != want {
		d.t.Errorf("got %d changes, want %d: %v", len(got), want, got)
	}
}

// missed compares the device's events with changes, which is in database order. It returns the first change that was
// not delivered and the first that was delivered twice. Gaps covered by a reset event do not count as missing.
func (d *device) missed(changes []string) (missing, twice string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	received, reset := map[string]int{}, -1 // indexes in d.events of each change and of the last reset
	for place, e := range d.events {
		if e.kind == "reset" {
			reset = place
		}
		for _, url := range e.URLs {
			if _, again := received[url]; again && twice == "" {
				twice = url
			}
			received[url] = place
		}
	}
	before := -1
	for _, url := range changes {
		place, ok := received[url]
		switch {
		case ok:
			before = place
		case reset < before:
			return url, twice
		}
	}
	return "", twice
}

// A user's three devices subscribe on different nodes. Each must receive every change exactly once and in order, even
// after switching nodes. A read that follows an event must be at least as new as that event.
func TestChangeFeedReachesAllDevicesOfAUser(t *testing.T) {
	const changes = 30
	s := openShop(t)
	devices := make([]*device, 3)
	leave := make([]func(), 3)
	for i, n := range s.nodes {
		devices[i] = &device{t: t, topic: "user:ann"}
		leave[i] = devices[i].connect(n)
	}
	for i := range changes {
		s.put("http://"+s.nodes[i%3].Proxy+"/shop", "ann:cart", i)
		for j, d := range devices {
			d.awaitChanges(i + 1)
			if got := s.read(s.nodes[j], "ann:cart"); got != i {
				t.Errorf("after the event for state %d, %s returned state %d", i, s.nodes[j].Name, got)
			}
		}
	}

	leave[2]()
	var want []string
	for i := range changes {
		id := fmt.Sprintf("ann:%d", i)
		s.put(s.database, id, i)
		want = append(want, "/shop/"+id)
		if i == changes/2 {
			leave[2] = devices[2].connect(s.nodes[0])
		}
	}
	for i, d := range devices {
		d.awaitChanges(2 * changes)
		if got := d.changed()[changes:]; !slices.Equal(got, want) {
			t.Errorf("device %d got %v\nwant %v", i, got, want)
		}
		leave[i]()
	}
}

// The feed's owner is killed while clients write to the database, and another node must take over. Every device on a
// surviving node must receive each change exactly once, or a reset event if changes were lost.
func TestChangeFeedSurvivesKillOfItsOwner(t *testing.T) {
	const changes = 300
	s := openShop(t)
	holder := s.watching()
	var devices []*device
	for _, n := range s.nodes {
		if n != holder {
			d := &device{t: t, topic: "url:/shop/*"}
			defer d.connect(n)()
			devices = append(devices, d)
		}
	}
	var want []string
	for i := range changes {
		id := fmt.Sprintf("ann:%d", i)
		s.put(s.database, id, i)
		want = append(want, "/shop/"+id)
		if i == changes/3 {
			holder.Kill()
		}
	}
	for i, d := range devices {
		var last time.Time
		testcluster.Eventually(t, func() error { // keep writing until a new change is delivered
			if slices.ContainsFunc(d.changed(), func(url string) bool { return slices.Contains(want[changes:], url) }) {
				return nil
			}
			if time.Since(last) > time.Second {
				id := fmt.Sprintf("ann:%d", len(want))
				s.put(s.database, id, 0)
				want, last = append(want, "/shop/"+id), time.Now()
			}
			return fmt.Errorf("device %d got %d changes, but none after the takeover", i, len(d.changed()))
		})
		testcluster.Eventually(t, func() error {
			missing, twice := d.missed(want[:changes])
			if twice != "" {
				t.Fatalf("device %d got the change of %s twice", i, twice)
			}
			if missing != "" {
				return fmt.Errorf("device %d got %d of %d changes; it got neither %s nor a reset",
					i, len(d.changed()), changes, missing)
			}
			return nil
		})
	}
}
