//go:build e2e && linux

package lifecycle

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"
)

// removalPause is how long a write may take while a dead member is removed. It allows for a busy machine, and is less
// than the time in which a connection to the dead host gives up.
const removalPause = 1500 * time.Millisecond

// TestReplace replaces a host that has lost its link, under load, as docs/operations/changing-the-cluster.md says.
func TestReplace(t *testing.T) {
	t.Parallel()
	for _, after := range []time.Duration{45 * time.Second, 10 * time.Second, 3 * time.Second} {
		for victim, role := range []string{"leader", "follower"} {
			t.Run(fmt.Sprintf("%s after %s", role, after), func(t *testing.T) {
				t.Parallel()
				reserveCPU(t, onCluster.quarters())
				newSite(t, onCluster, 0).replaceDeadHost(victim, after)
			})
		}
	}
}

// replaceDeadHost replaces the voter with the given index, of which 0 is the leader.
func (s *site) replaceDeadHost(victim int, after time.Duration) {
	remove := s.readRemoval()
	s.boot()
	s.awaitHealthy()
	voters := s.awaitTolerance()
	dead := voters[victim]
	survivors := without(voters, dead)
	var writes timedWrites
	for _, m := range survivors {
		writes.start(s, m.process)
	}
	s.sleep(2 * time.Second)

	s.logf("%s loses its link", dead)
	dead.net.Command(s.t, "", "ip", "link", "set", "eth0", "down") // so that no reset tells the others of the kill
	died := time.Now()
	s.kill(dead)
	s.sleep(time.Until(died.Add(after)))
	s.awaitMembers(survivors[0], dead.name+` +failed `)
	removing := time.Now()
	s.klatch(survivors[0], append(remove, dead.name)...)
	s.logf("removed %s after the failure, within %s", removing.Sub(died), time.Since(removing))
	s.discard(dead)
	s.add(1)
	added := without(s.servers(), survivors...)[0]
	writes.start(s, added.process)
	s.awaitMembers(survivors[0], `(?s)`+added.name+` +ready [^\n]* voter .*any one of them may fail`)
	s.awaitHealthy()
	s.wantIn("klatch status", s.klatch(survivors[1], "status"), "All is well.")

	s.clients.finish()
	s.logf("the longest write took %s, and from the removal on %s",
		writes.longestSince(died), writes.longestSince(removing))
	if took := writes.longestSince(removing); took > removalPause {
		s.violation("a write during the replacement took %s, want at most %s", took, removalPause)
	}
}

// readRemoval returns the arguments of the guide's command that removes a node, without the node's name.
func (s *site) readRemoval() []string {
	guide, err := os.ReadFile("../../docs/operations/changing-the-cluster.md")
	s.check(err)
	_, section, _ := strings.Cut(string(guide), "\n## Replacing a dead host\n")
	command := regexp.MustCompile(`(?m)^ *klatch (members .+) web3$`).FindStringSubmatch(section)
	if command == nil {
		s.t.Fatal("the guide has no command that removes web3")
	}
	return strings.Fields(command[1])
}

// awaitMembers waits until the output of klatch members matches a pattern.
func (s *site) awaitMembers(on *machine, pattern string) {
	s.t.Helper()
	s.await("klatch members to show "+pattern, func() error {
		out, err := s.try(on, "klatch", "members")
		if err == nil && !regexp.MustCompile(pattern).MatchString(out) {
			err = errors.New(out)
		}
		return err
	})
}

// timedWrites is a workload of which no write may fail. It is safe for concurrent use.
type timedWrites struct {
	mu    sync.Mutex // guards spans
	spans [][2]time.Time
}

// start makes a node serve ten logins and ten saves of 8 KB a second, which soon fill the buffer of a dead connection.
func (w *timedWrites) start(s *site, p *process) {
	for _, write := range []func() error{
		func() error { _, err := logIn(p); return err },
		func() error {
			_, err := p.call(requestTimeout, http.MethodPut, apiPort+"/v1/documents/"+p.name, strings.Repeat("x", 8000))
			return err
		},
	} {
		s.clients.repeat(100*time.Millisecond, func() {
			began := time.Now()
			if err := write(); !s.clients.count(err) {
				s.violation("a write failed after %s: %v", time.Since(began), err)
			}
			w.mu.Lock()
			defer w.mu.Unlock()
			w.spans = append(w.spans, [2]time.Time{began, time.Now()})
		})
	}
}

// longestSince returns the duration of the slowest write that began after from.
func (w *timedWrites) longestSince(from time.Time) (longest time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, span := range w.spans {
		if span[0].After(from) {
			longest = max(longest, span[1].Sub(span[0]))
		}
	}
	return longest.Round(time.Millisecond)
}
