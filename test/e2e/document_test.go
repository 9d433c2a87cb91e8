//go:build e2e

package e2e

import (
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"klatch/internal/testkit/testcluster"
)

// The subtests write documents through three nodes and check that:
//   - increments with If-Match are never lost;
//   - reads are monotonic for a client that sends its last seen version, even across deletion and re-creation;
//   - documents expire on time;
//   - documents survive a node crash.
func TestDocumentsOnThreeNodesAgree(t *testing.T) {
	onBothStores(t, func(t *testing.T, store string) {
		cluster := startNodesOn(t, 3, store)
		t.Run("increments", func(t *testing.T) { countTogether(t, cluster) })
		t.Run("made anew", func(t *testing.T) { makeAnew(t, cluster) })
		t.Run("time to live", func(t *testing.T) { endOnTime(t, cluster) })
		t.Run("after a crash", func(t *testing.T) {
			cluster[1].do(http.MethodPut, "/v1/documents/kept", "x", []int{http.StatusCreated})
			cluster[1].Kill()
			cluster[1].Restart()
			cluster.waitHealthy()
			for _, n := range cluster {
				if got := n.do(http.MethodGet, "/v1/documents/kept", "", ok); string(got.body) != "x" {
					t.Errorf("%s has %q, want the document from before the crash", n.Name, got.body)
				}
			}
		})
	})
}

func countTogether(t *testing.T, cluster nodes) {
	const path, clients, each = "/v1/documents/counter", 6, 15
	cluster[0].do(http.MethodPut, path, "0", []int{http.StatusCreated}, "If-None-Match: *")
	var counting sync.WaitGroup
	for i := range clients {
		counting.Go(func() {
			for done := 0; done < each; {
				url := "http://" + cluster[(i+done)%3].API + path
				read, err := request(t.Context(), http.MethodGet, url, "")
				if err != nil || read.status != http.StatusOK {
					t.Errorf("reading: %+v, %v", read, err)
					return
				}
				n, _ := strconv.Atoi(string(read.body))
				written, err := request(t.Context(), http.MethodPut, url, strconv.Itoa(n+1), "If-Match: "+read.etag)
				switch {
				case err == nil && written.status == http.StatusOK:
					done++
				case err != nil || written.status != http.StatusPreconditionFailed:
					t.Errorf("writing: %+v, %v", written, err)
					return
				}
			}
		})
	}
	counting.Wait()
	for _, n := range cluster {
		got := n.do(http.MethodGet, path+"?consistency=latest", "", ok)
		if string(got.body) != strconv.Itoa(clients*each) {
			t.Errorf("%s has counter %s, want %d", n.Name, got.body, clients*each)
		}
	}
}

// makeAnew creates and deletes a document 20 times while readers rotate through the nodes, each sending its last seen
// version. Reads must be monotonic, and a subscriber must receive all events in order.
func makeAnew(t *testing.T, cluster nodes) {
	const path, rounds = "/v1/documents/phoenix", 20
	subscriber := &device{t: t, topic: "document:phoenix"}
	leave := subscriber.connect(cluster[2])
	defer leave()
	stop := make(chan struct{})
	var reading sync.WaitGroup
	for i := range 3 {
		reading.Go(func() {
			seen := uint64(0)
			for turn := i; ; turn++ {
				select {
				case <-stop:
					return
				default:
				}
				got, err := request(t.Context(), http.MethodGet, "http://"+cluster[turn%3].API+path, "",
					"Klatch-After: "+strconv.FormatUint(seen, 10))
				if err != nil || got.status != http.StatusOK && got.status != http.StatusNotFound {
					t.Errorf("reading: %+v, %v", got, err)
					return
				}
				version, _ := strconv.ParseUint(strings.Trim(got.etag, `"`)+got.after, 10, 64)
				if version < seen {
					t.Errorf("%s returned status %d and version %d, but the reader had already seen version %d",
						got.node, got.status, version, seen)
				}
				seen = version
			}
		})
	}
	var want []string
	for round := range rounds {
		made := cluster[round%3].do(http.MethodPut, path, strconv.Itoa(round), []int{http.StatusCreated})
		for _, n := range cluster {
			got := n.do(http.MethodGet, path, "", ok, "Klatch-After: "+strings.Trim(made.etag, `"`))
			if string(got.body) != strconv.Itoa(round) {
				t.Errorf("%s has the wrong content %q in round %d", n.Name, got.body, round)
			}
		}
		ended := cluster[(round+1)%3].do(http.MethodDelete, path, "", []int{http.StatusNoContent})
		if len(ended.unconfirmed) == 0 {
			for _, n := range cluster {
				n.do(http.MethodGet, path+"?consistency=local", "", notFound)
			}
		}
		want = append(want, "created "+strings.Trim(made.etag, `"`), "destroyed "+ended.after)
	}
	close(stop)
	reading.Wait()
	testcluster.Eventually(t, func() error {
		if got := subscriber.versions(); len(got) < len(want) {
			return fmt.Errorf("got %d of %d events", len(got), len(want))
		}
		return nil
	})
	if got := subscriber.versions(); !slices.Equal(got, want) {
		t.Errorf("the subscriber got\n%v, want\n%v", got, want)
	}
}

func endOnTime(t *testing.T, cluster nodes) {
	const path, ttl = "/v1/documents/mayfly", 2 * time.Second
	before := time.Now()
	cluster[0].do(http.MethodPut, path+"?ttl=2s", "x", []int{http.StatusCreated})
	written := time.Now()
	for i := 0; ; i++ {
		asked := time.Now()
		got := cluster[i%3].do(http.MethodGet, path, "", []int{http.StatusOK, http.StatusNotFound})
		switch {
		case got.status == http.StatusNotFound && time.Since(before) < ttl:
			t.Fatalf("%s: the document expired too early, after %s", got.node, time.Since(before))
		case got.status == http.StatusOK && asked.Sub(written) > ttl+10*time.Millisecond:
			t.Fatalf("%s: the document was still there after %s", got.node, asked.Sub(written))
		case got.status == http.StatusNotFound:
			for _, n := range cluster {
				n.do(http.MethodGet, path, "", notFound)
			}
			return
		}
		time.Sleep(5 * time.Millisecond)
	}
}
