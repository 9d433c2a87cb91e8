//go:build e2e

package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"klatch/internal/testkit/testcluster"
)

// One node's clock is off by five seconds. It must report not ready, so that balancers avoid it, and must lose no
// writes if it still gets requests. Versions embed a timestamp, and the skew must not spread to the versions that other
// nodes issue.
func TestClockSkewMakesNodeUnreadyAndHarmless(t *testing.T) {
	t.Parallel()
	for _, off := range []time.Duration{5 * time.Second, -5 * time.Second} {
		t.Run(off.String(), func(t *testing.T) {
			t.Parallel()
			cluster := newNodes(t, 3)
			wrong := cluster[2]
			wrong.Program = testcluster.Binary(t, "klatch-clockoffset")
			wrong.Env = []string{"TEST_CLOCK_OFFSET=" + off.String()}
			storeURL := testcluster.SQLite(t)
			for _, n := range cluster {
				n.startOn(storeURL)
			}
			cluster[0].WaitReady()
			cluster[1].WaitReady()
			testcluster.Eventually(t, wrong.clockOff)
			for _, n := range cluster {
				n.WaitInSync()
			}

			const each = 20
			path, _ := cluster[0].create(`{"n":0}`)
			var writers sync.WaitGroup
			for _, n := range cluster {
				writers.Go(func() {
					for range each {
						if err := n.increment(path); err != nil {
							t.Errorf("%s: %v", n.Name, err)
						}
					}
				})
			}
			writers.Wait()
			for _, n := range cluster {
				got := n.do(http.MethodGet, path+"?consistency=latest", "", ok).attribute("n")
				if got != fmt.Sprint(3*each) {
					t.Errorf("%s has counter %s, want %d", n.Name, got, 3*each)
				}
			}

			_, fresh := cluster[0].create(`{}`)
			var version uint64
			if err := json.Unmarshal([]byte(fresh.session.Version), &version); err != nil {
				t.Fatal(err)
			}
			if ahead := time.Until(time.UnixMilli(int64(version >> 16))); ahead > time.Second {
				t.Errorf("%s issues versions %s ahead of its clock", cluster[0].Name, ahead)
			}
		})
	}
}

// clockOff returns nil if the node reports that it is not ready because of clock skew.
func (n *node) clockOff() error {
	response, err := http.Get("http://" + n.API + "/readyz")
	if err != nil {
		return err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil {
		return err
	}
	if response.StatusCode != http.StatusServiceUnavailable || !strings.Contains(string(text), "clock-off") {
		return fmt.Errorf("/readyz of %s = %s: %s", n.Name, response.Status, text)
	}
	return nil
}

// increment adds one to attribute n of a session, using a conditional write that it retries on conflict.
func (n *node) increment(path string) error {
	for range 1000 {
		got, err := request(n.t.Context(), http.MethodGet, "http://"+n.API+path, "")
		if err != nil || got.status != http.StatusOK {
			return fmt.Errorf("read: %+v, %w", got, err)
		}
		var count int
		if err := json.Unmarshal([]byte(got.attribute("n")), &count); err != nil {
			return err
		}
		got, err = request(n.t.Context(), http.MethodPatch, "http://"+n.API+path, fmt.Sprintf(`{"n":%d}`, count+1),
			"If-Match: "+got.etag)
		switch {
		case err != nil:
			return err
		case got.status == http.StatusOK:
			return nil
		case got.status != http.StatusPreconditionFailed:
			return fmt.Errorf("save: %+v", got)
		}
	}
	return errors.New("a thousand attempts failed, because other clients changed the session first")
}

// A node reboots with its clock two hours off. On the embedded store, that clock also decides which records the node's
// driver considers expired.
func TestWrongClockEndsNoSession(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(*testing.T) nodes{
		"sqlite": func(t *testing.T) nodes { return startNodes(t, 3) },
		"embedded": func(t *testing.T) nodes {
			all := newNodes(t, 3)
			all.cluster().Start("--store", all.cluster().InitEmbedded())
			all.cluster().WaitThreeVoters()
			return all
		},
	} {
		for off, want := range map[string][]int{"2h": {http.StatusServiceUnavailable}, "-2h": ok} {
			t.Run(name+" "+off, func(t *testing.T) {
				t.Parallel()
				cluster := start(t)
				right, wrong := cluster[0], cluster[2]
				path, _ := right.create(`{}`)
				wrong.Kill()
				wrong.Program = testcluster.Binary(t, "klatch-clockoffset")
				wrong.Env = append(wrong.Env, "TEST_CLOCK_OFFSET="+off)
				wrong.Restart()
				testcluster.Eventually(t, wrong.clockOff)

				wrong.do(http.MethodGet, path, "", want)
				right.do(http.MethodGet, path+"?consistency=latest", "", ok)
				created, _ := wrong.create(`{}`)
				right.do(http.MethodGet, created+"?consistency=latest", "", ok)
				wrong.do(http.MethodDelete, path, "", []int{http.StatusNoContent})
				right.do(http.MethodGet, path+"?consistency=latest", "", []int{http.StatusNotFound})
			})
		}
	}
}
