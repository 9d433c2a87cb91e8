//go:build e2e

package e2e

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"klatch/internal/testkit/testcluster"
)

// device is an event subscriber that can disconnect from one node and resume on another.
type device struct {
	t      *testing.T
	topic  string
	lastID string

	mu     sync.Mutex // guards events
	events []deviceEvent
}

type deviceEvent struct {
	kind             string
	Session, Version string
	URLs             []string
	at               time.Time
}

// connect streams events from n until leave is called, resuming after the last event received.
func (d *device) connect(n *node) (leave func()) {
	d.t.Helper()
	ctx, cancel := context.WithCancel(d.t.Context())
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+n.API+"/v1/events?topic="+d.topic, nil)
	if err != nil {
		d.t.Fatal(err)
	}
	request.Header.Set("Klatch-Client", "test")
	if d.lastID != "" {
		request.Header.Set("Last-Event-ID", d.lastID)
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil || response.StatusCode != http.StatusOK {
		d.t.Fatalf("following through %s: %+v, %v", n.Name, response, err)
	}
	var reading sync.WaitGroup
	reading.Go(func() {
		defer response.Body.Close()
		var e deviceEvent
		for lines := bufio.NewScanner(response.Body); lines.Scan(); {
			name, value, _ := strings.Cut(lines.Text(), ": ")
			switch name {
			case "event":
				e.kind = value
			case "id":
				d.lastID = value
			case "data":
				if err := json.Unmarshal([]byte(value), &e); err != nil {
					d.t.Error(err)
				}
				e.at = time.Now()
				d.mu.Lock()
				d.events = append(d.events, e)
				d.mu.Unlock()
				e = deviceEvent{}
			}
		}
	})
	return func() {
		cancel()
		reading.Wait()
	}
}

func (d *device) versions() (versions []string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, e := range d.events {
		versions = append(versions, e.kind+" "+e.Version)
	}
	return versions
}

// A user's three devices subscribe on different nodes. Each must receive every session change exactly once and in
// order, even after switching nodes. The user's sessions are then revoked, and no node may accept the old one, even
// after a restart.
func TestSessionEventsReachAllDevicesOfAUser(t *testing.T) {
	onBothStores(t, func(t *testing.T, store string) {
		const changes = 60
		cluster := startNodesOn(t, 3, store)
		created := cluster[0].do(http.MethodPost, "/v1/sessions",
			`{"attributes":{"n":0},"user":"ann","label":"phone"}`, []int{http.StatusCreated})
		path := "/v1/sessions/" + created.session.ID
		devices := make([]*device, 3)
		leave := make([]func(), 3)
		for i, n := range cluster {
			devices[i] = &device{t: t, topic: "user:ann"}
			leave[i] = devices[i].connect(n)
		}
		var want []string
		for i := range changes {
			changed := cluster[i%3].do(http.MethodPatch, path, fmt.Sprintf(`{"n":%d}`, i+1), ok)
			want = append(want, "changed "+changed.session.Version)
			if i%20 == 10 { // the device moves to another node
				moving := (i / 20) % 3
				leave[moving]()
				leave[moving] = devices[moving].connect(cluster[(moving+1+i/20)%3])
			}
		}
		for i, d := range devices {
			var got []string
			testcluster.Eventually(t, func() error {
				// Ignore the creation event, which may arrive after the device has connected.
				got = slices.DeleteFunc(d.versions(), func(s string) bool { return strings.HasPrefix(s, "created") })
				if len(got) < changes {
					return fmt.Errorf("device %d got %d of %d changes", i, len(got), changes)
				}
				return nil
			})
			if !slices.Equal(got, want) {
				t.Errorf("device %d got\n%v, want\n%v", i, got, want)
			}
		}

		var accepted sync.WaitGroup
		cluster[1].deleteEverywhere("/v1/users/ann/sessions")
		for i := range 10 {
			accepted.Go(func() {
				for j := range 100 {
					got, err := request(t.Context(), http.MethodGet,
						"http://"+cluster[(i+j)%3].API+path+"?consistency=local", "")
					if err != nil || got.status != http.StatusNotFound {
						t.Errorf("after the revocation: %+v, %v", got, err)
						return
					}
				}
			})
		}
		accepted.Wait()
		again := cluster[2].do(http.MethodPost, "/v1/sessions", `{"user":"ann"}`, []int{http.StatusCreated})
		for _, n := range cluster {
			n.Kill()
			n.Restart()
		}
		cluster.waitHealthy()
		for _, n := range cluster {
			n.do(http.MethodGet, path, "", notFound)
			n.do(http.MethodGet, "/v1/sessions/"+again.session.ID, "", ok)
		}
		for i := range devices {
			leave[i]()
		}
	})
}

// A draining node must close its event streams immediately, so that clients reconnect elsewhere.
func TestDrainEndsStreams(t *testing.T) {
	t.Parallel()
	cluster := startNodes(t, 2)
	d := &device{t: t, topic: "tenant"}
	leave := d.connect(cluster[0])
	cluster[0].create(`{}`)
	testcluster.Eventually(t, func() error {
		if len(d.versions()) == 0 {
			return errors.New("no event")
		}
		return nil
	})
	begun := time.Now()
	cluster[0].Stop()
	leave()
	if took := time.Since(begun); took > 9*time.Second {
		t.Errorf("with an open stream, the node took %s to exit", took)
	}
}
