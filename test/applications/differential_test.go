//go:build e2e

package applications

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// testSameAsRedis sends random requests one at a time. Neither the handlers nor the browser may see a difference
// between Spring Session's repositories.
func testSameAsRedis(t *testing.T, onKlatch, onRedis *site) {
	for seed := *firstSeed; seed < *firstSeed+*seeds; seed++ {
		got, want := transcribe(onKlatch.browser(t), seed), transcribe(onRedis.browser(t), seed)
		for i := range want {
			if got[i] != want[i] {
				before := strings.Join(want[:i], "\n")
				t.Errorf("seed %d:\n%s\non klatch: %s\non Redis:  %s", seed, before, got[i], want[i])
				break
			}
		}
	}
}

// transcript has what one browser and its handlers have seen. Values that depend on chance or time are numbered in the
// order of their appearance.
type transcript struct {
	lines  []string
	values []string
}

// idOrTime matches a session's ID, the same in Base64, and a time in Unix milliseconds.
var idOrTime = regexp.MustCompile(`[0-9a-f-]{36}|\w{48}|\d{13}`)

func (tr *transcript) add(event string, results ...any) {
	line := idOrTime.ReplaceAllStringFunc(fmt.Sprint(event, ": ", results), func(value string) string {
		if !slices.Contains(tr.values, value) {
			tr.values = append(tr.values, value)
		}
		return fmt.Sprint("#", slices.Index(tr.values, value))
	})
	tr.lines = append(tr.lines, line)
}

// expires matches the date in a cookie, which follows from its Max-Age.
var expires = regexp.MustCompile(`Expires=[^;]*`)

func (tr *transcript) addResponse(event string, p page) {
	var cookies []string
	for _, cookie := range p.header["Set-Cookie"] {
		if !strings.HasPrefix(cookie, "SESSION.v=") {
			cookies = append(cookies, expires.ReplaceAllString(cookie, "Expires"))
		}
	}
	tr.add(event, p.status, cookies)
}

func (tr *transcript) addHandler(r *remote, commands ...string) {
	tr.add("has a session", r.found)
	for _, command := range commands {
		tr.add("  "+command, r.run(command), r.refused)
	}
	tr.addResponse("response", r.finish())
}

func transcribe(b browser, seed uint64) []string {
	random := rand.New(rand.NewPCG(seed, 0))
	var tr transcript
	for range 6 {
		switch random.IntN(10) {
		case 0:
			user := pick(random, "901", "902")
			tr.addResponse("login of "+user, b.tryLogin(user))
		case 1:
			tr.addResponse("logout", b.try("POST /logout"))
		case 2:
			tr.addResponse("logout whose response is lost", b.clone().try("POST /logout"))
		default:
			method := pick(random, http.MethodGet, http.MethodPost)
			r := b.remote(method, pick(random, http.StatusOK, http.StatusSeeOther))
			tr.addHandler(r, randomCommands(random)...)
		}
	}
	tr.addHandler(b.remotePost(), "values", "describe")
	return tr.lines
}

// randomCommands changes nothing in place, which only klatch would save.
func randomCommands(random *rand.Rand) (commands []string) {
	for range random.IntN(5) {
		name := pick(random, "a", "b", "ü:.$")
		set := "set " + name + " " + pick(random, "1", "false", "null", `""`, `"é"`, "{}", `{"k":2}`)
		commands = append(commands, pick(random,
			set, set, set, "get "+name, "pop "+name, "delete "+name, "values", "clear", "describe", "save",
			"rotate 901", "login 901", "delete SPRING_SECURITY_CONTEXT", "timeout "+pick(random, "600", "7200")))
	}
	// After an unsaved change of ID, the repository for Redis deletes the new ID, and leaves the session alive.
	rotates := slices.Contains(commands, "rotate 901") || slices.Contains(commands, "login 901")
	if random.IntN(10) == 0 && !rotates {
		commands = append(commands, "destroy")
	}
	return commands
}

func pick[T any](random *rand.Rand, choices ...T) T { return choices[random.IntN(len(choices))] }
