//go:build e2e && linux

package lifecycle

import (
	"cmp"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"klatch/internal/loadgen"
	"klatch/internal/testkit"
	"klatch/internal/testkit/netns"
	"klatch/internal/testkit/testcluster"
)

const stickyPort, nonStickyPort = ":8001", ":8002"

// behindHAProxy returns a script that changes the cluster behind the shipped HAProxy configuration. The visitors never
// retry, and no request may fail.
func behindHAProxy(change func(*site)) func(*site) {
	return func(s *site) {
		s.flags = append(s.flags, "--drain-grace=3s") // the default
		s.boot()
		s.startHAProxy()
		s.awaitTolerance()
		s.visitors().While(s.t.Context(), func() {
			change(s)
			s.awaitTolerance()
		})
	}
}

// scaleAtOnce scales from three servers to seven, one and three, like docker compose --scale.
func (s *site) scaleAtOnce() {
	s.addInRotation(4)
	s.stop(s.servers()[:6]...)
	s.discard(s.stopped()...)
	s.add(2)
}

// scaleOneByOne is like scaleAtOnce, but stops one server at a time.
func (s *site) scaleOneByOne() {
	s.addInRotation(4)
	for _, m := range s.servers()[:6] {
		s.stop(m)
		s.discard(m)
	}
	s.add(2)
}

func (s *site) replaceAtOnce() {
	old := s.servers()
	s.addInRotation(3)
	s.stop(old...)
	s.discard(old...)
}

// front returns the URL of the test application on one of HAProxy's ports.
func (s *site) front(port string) string {
	return "http://" + s.bridge.Address(netns.BridgeHost) + port + "/app"
}

// startHAProxy starts HAProxy in front of the first ten addresses of the site.
func (s *site) startHAProxy() {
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
	command.Env = append(os.Environ(), "STICKY="+front+stickyPort, "NONSTICKY="+front+nonStickyPort)
	testcluster.StartWith(s.t, command, testcluster.Options{Namespace: s.bridge})
	// Let the health checks of the unused addresses time out.
	s.sleep(3 * time.Second)
}

// addInRotation adds servers and waits until HAProxy uses the newest, as an operator does before stopping the old ones.
// A health check that began before the node's machine existed takes seconds to time out.
func (s *site) addInRotation(count int) {
	s.add(count)
	servers := s.servers()
	newest := servers[len(servers)-1].name
	s.await("HAProxy to use "+newest, func() error {
		for range 2 * len(servers) {
			got, err := request(requestTimeout, http.MethodPost, s.front(nonStickyPort), "")
			if err == nil && strings.Contains(string(got.body), `"node":"`+newest+`"`) {
				return nil
			}
		}
		return fmt.Errorf("no response came from %s", newest)
	})
}

// visitors returns sticky and non-sticky visitors that each update a session ten times per second.
func (s *site) visitors() loadgen.Workload {
	urls := []string{s.front(stickyPort), s.front(stickyPort), s.front(nonStickyPort), s.front(nonStickyPort)}
	cookies := make([]string, len(urls))
	for i, url := range urls {
		s.await("a new session", func() error {
			got, err := request(requestTimeout, http.MethodPost, url, "")
			cookies[i] = got.cookie()
			if cookies[i] == "" {
				return fmt.Errorf("POST %s = %s, %v", url, got, err)
			}
			return nil
		})
	}
	return loadgen.Workload{Clients: len(urls), Pause: 100 * time.Millisecond, Do: func(i, _ int) {
		got, err := request(requestTimeout, http.MethodPut, urls[i], "", "Cookie", cookies[i])
		if err != nil || got.status != http.StatusOK {
			s.violation("PUT %s = %s, %v; want 200", urls[i], got, err)
		}
		cookies[i] = cmp.Or(got.cookie(), cookies[i])
	}}
}
