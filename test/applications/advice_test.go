//go:build e2e

package applications

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"klatch/internal/testkit/serialtest"
	"klatch/internal/testkit/testcluster"
)

var printedAdvice = regexp.MustCompile(`application's settings: (.+)|(No lock path ends this.+: .+)`)

// TestCasesAfterAdvice pastes what klatch session conflicts prints into each application, through ADVICE. The nodes
// grant no turns, so only the advice can end the race.
func TestCasesAfterAdvice(t *testing.T) {
	for _, in := range integrations {
		if in.stock() || in.mode == "sticky" {
			continue
		}
		t.Run(in.name(), func(t *testing.T) {
			var setting, block string
			t.Run("Before", func(t *testing.T) {
				s := in.start(t)
				if got := raceOverCart(t, s, in); got != (outcome{refused: 1}) {
					t.Fatalf("got %v, want one refusal", got)
				}
				setting, block = s.awaitAdvice(t)
			})
			if (setting != "") != locksPaths(in) {
				t.Fatalf("advice = %q, want a setting if and only if the framework locks paths", setting+block)
			}
			if setting == "" {
				return
			}
			s := in.startSite(t, &site{noTurns: true, advice: setting})
			if got := raceOverCart(t, s, in); got != (outcome{}) {
				t.Errorf("with %s: got %v, want no loss and no refusal", setting, got)
			}
		})
	}
}

func raceOverCart(t *testing.T, s *site, in integration) outcome {
	v := &shopper{browser: s.browser(t), in: in}
	v.set(serialtest.State{"cart": "{}"})
	to := func(path string) route { return route{path: func() string { return path }, handle: addItem("cart")} }
	if s.advice == "" {
		pay, add := v.begin(to("/remote/pay"), 1), v.begin(to("/remote/add"), 0)
		v.countLost("cart", v.completeEach([]action{add, pay})...)
	} else {
		v.overtake(v.begin(to("/remote/pay"), 1), to("/remote/add"))
		v.countLost("cart", 0, 1)
	}
	return v.outcome
}

// paste gives the advice to the servers. Python and Node.js evaluate it, and the others get its paths.
func (s *site) paste(settings map[string]string) {
	s.env = append(s.env, "ADVICE="+s.advice)
	if name, value, _ := strings.Cut(s.advice, "="); name == "klatch.lock-paths" {
		s.env = append(s.env, fmt.Sprintf("SPRING_APPLICATION_JSON={%q:%q}", name, value))
	} else if name == "lockPaths" {
		s.env = append(s.env, "JDK_JAVA_OPTIONS=-DlockPaths="+value)
	} else if name == "<property name" {
		const replaced = `<property name="lockPaths" value="/locked"/>`
		s.application = glassFishWith(webApp{name: "routes", changes: []string{replaced, s.advice}})
	} else if _, list, isGo := strings.Cut(s.advice, "[]string{"); isGo {
		settings["session.exclusive"] = strings.NewReplacer(`"`, "", " ", "", "}", "").Replace(list)
	}
}

// awaitAdvice returns the setting that the list of conflicts prints, or else its advice to lock a block.
func (s *site) awaitAdvice(t *testing.T) (setting, block string) {
	n := s.nodes[0]
	testcluster.Eventually(t, func() error {
		cmd := n.Command("session", "conflicts", "--admin", n.Admin, "--token-file", "admin.token")
		list := testcluster.Output(t, cmd)
		match := printedAdvice.FindStringSubmatch(list)
		if match == nil || strings.Contains(match[2], "not known yet") {
			return fmt.Errorf("no advice in %s", list)
		}
		setting, block = match[1], match[2]
		return nil
	})
	return setting, block
}
