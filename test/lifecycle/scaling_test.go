//go:build e2e && linux

package lifecycle

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"klatch/internal/testkit"
	"klatch/internal/testkit/netns"
)

// TestScalingBehindHAProxy scales the cluster behind the shipped HAProxy configuration. Clients never retry, and no
// request may fail.
//
// The cases run sequentially. In parallel they would have up to 20 nodes, which saturate two CPUs while joining and
// leaving, and a starved node misses request deadlines.
func TestScalingBehindHAProxy(t *testing.T) {
	for name, change := range map[string]func(s *site, url string){
		"3-7-1-3": func(s *site, url string) {
			s.add(4)
			s.awaitInRotation(url)
			s.stop(s.servers()[:6]...) // all at once, like docker compose --scale
			s.discard(s.stopped()...)
			s.add(2)
		},
		"3-7-1-3,staggered": func(s *site, url string) {
			s.add(4)
			s.awaitInRotation(url)
			for _, m := range s.servers()[:6] {
				s.stop(m)
				s.discard(m)
			}
			s.add(2)
		},
		"blue-green": func(s *site, url string) {
			old := s.servers()
			s.add(3)
			s.awaitInRotation(url)
			s.stop(old...)
			s.discard(old...)
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, onCluster, rand.New(rand.NewPCG(0, 0)))
			s.flags = append(s.flags, "--drain-grace=3s") // the default
			s.boot()
			s.awaitTolerance()
			url := s.startHAProxy()
			finish := s.startVisitors(url)
			change(s, url)
			s.awaitTolerance()
			finish()
		})
	}
}

// startHAProxy starts HAProxy in front of the first ten addresses of the site, and returns its non-sticky URL.
func (s *site) startHAProxy() string {
	shipped, err := os.ReadFile("../../deploy/haproxy/haproxy.cfg")
	s.check(err)
	var servers string
	for host := 1; host <= 10; host++ {
		servers += fmt.Sprintf("  server node%d %s%s tcp-ut 3s\n", host, s.bridge.Address(host), appPort)
	}
	config := filepath.Join(s.dir, "haproxy.cfg")
	s.write(config, regexp.MustCompile(`(  server node\d .*\n)+`).ReplaceAllString(string(shipped), servers))
	front := s.bridge.Address(netns.BridgeHost)
	command := exec.Command(testkit.Program(s.t, "haproxy"), "-q", "-db", "-f", config)
	command.Env = append(os.Environ(), "STICKY="+front+":8001", "NONSTICKY="+front+":8002")
	command.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	s.check(s.bridge.Do(command.Start))
	s.t.Cleanup(func() { _, _ = command.Process.Kill(), command.Wait() }) // the exit status is the signal
	// Let the health checks of the unused addresses time out.
	s.sleep(3 * time.Second)
	return "http://" + front + ":8002"
}

// awaitInRotation waits until HAProxy uses the newest node, as an operator does before stopping the old ones. A health
// check that began before the node's machine existed takes seconds to time out.
func (s *site) awaitInRotation(url string) {
	servers := s.servers()
	newest := servers[len(servers)-1].name
	s.await("HAProxy to use "+newest, func() error {
		for range 2 * len(servers) {
			got, err := request(requestTimeout, http.MethodPost, url+"/app", "")
			if err == nil && strings.Contains(string(got.body), `"node":"`+newest+`"`) {
				return nil
			}
		}
		return fmt.Errorf("no response came from %s", newest)
	})
}

// startVisitors starts visitors that each update a session ten times per second. finish stops them and logs the totals.
func (s *site) startVisitors(url string) (finish func()) {
	ctx, stop := context.WithCancel(s.t.Context())
	var running sync.WaitGroup
	s.t.Cleanup(running.Wait)
	var mu sync.Mutex // guards the totals
	var requests, failed int
	var longestPause time.Duration
	for range 4 {
		var cookie string
		s.await("a new session", func() error {
			got, err := request(requestTimeout, http.MethodPost, url+"/app", "")
			if cookie, _, _ = strings.Cut(got.header.Get("Set-Cookie"), ";"); cookie == "" {
				return fmt.Errorf("POST /app = %s, %v", got, err)
			}
			return nil
		})
		running.Go(func() {
			for last := time.Now(); ctx.Err() == nil; time.Sleep(100 * time.Millisecond) {
				got, err := request(requestTimeout, http.MethodPut, url+"/app", "", "Cookie", cookie)
				mu.Lock()
				requests++
				if err != nil || got.status != http.StatusOK {
					failed++
					s.violation("PUT /app = %s, %v; want 200", got, err)
				} else {
					longestPause, last = max(longestPause, time.Since(last)), time.Now()
				}
				mu.Unlock()
			}
		})
	}
	return func() {
		stop()
		running.Wait()
		s.logf("%d requests, %d failed; longest write pause %s", requests, failed, longestPause.Round(time.Millisecond))
	}
}
