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

// dialect is what the comparison can ask of a framework, beyond the commands for attributes.
type dialect struct {
	commands []string // those that any thread can run
	onThread []string // those that need the request's own thread
	logins   bool     // it also uses the routes /login and /logout
	cookies  bool     // it also compares the cookies
}

var springSessionDialect = dialect{
	commands: []string{"describe", "rotate 901", "delete SPRING_SECURITY_CONTEXT", "timeout 600", "timeout 7200"},
	onThread: []string{"save", "login 901"},
	logins:   true,
	cookies:  true,
}

// TestSameAsStock compares integrations with their stock stores. TestSpringSession does so for Spring Session.
func TestSameAsStock(t *testing.T) {
	withSave := dialect{commands: []string{"save", "rotate 901", "login 901", "user", "logout"}}
	servlet := dialect{commands: []string{"rotate 901", "user", "timeout 600"}, onThread: []string{"save", "login 901"}}
	onlyDict := dialect{commands: []string{"user"}, onThread: []string{"rotate 901", "login 901", "logout"}}
	for _, pair := range []struct {
		klatch, stock string
		dialect       dialect
	}{
		{"tomcat/sticky", "tomcat/memory", servlet},
		{"glassfish/sticky", "glassfish/memory", servlet},
		{"express/non-sticky", "express/redis", withSave},
		{"express/plain", "express/redis", withSave},
		{"django/sticky", "django/redis", withSave},
		{"flask/non-sticky", "flask/cookie", onlyDict},
		{"fastapi/non-sticky", "fastapi/cookie", onlyDict},
		{"go/scs", "go/scs-redis", withSave},
		{"go/gorilla", "go/gorilla-redis", withSave},
	} {
		t.Run(pair.klatch, func(t *testing.T) {
			testSameAsStock(t, startOnOneServer(t, pair.klatch), startOnOneServer(t, pair.stock), pair.dialect)
		})
	}
}

// startOnOneServer starts an integration's site. Its browsers use only one server, as Tomcat's stock store requires.
func startOnOneServer(t *testing.T, name string) *site {
	i := slices.IndexFunc(caseIntegrations, func(in integration) bool { return in.name() == name })
	if i < 0 {
		t.Fatalf("there is no integration %s", name)
	}
	s := caseIntegrations[i].start(t)
	s.url = "http://" + s.servers[0].Address
	return s
}

// testSameAsStock sends random requests one at a time. Neither the handlers nor the browser may see a difference
// between the stores.
func testSameAsStock(t *testing.T, onKlatch, onStock *site, d dialect) {
	failed := 0
	for seed := *firstSeed; seed < *firstSeed+*seeds; seed++ {
		got, want := d.transcribe(onKlatch.browser(t), seed), d.transcribe(onStock.browser(t), seed)
		for i := range want {
			if got[i] != want[i] {
				before := strings.Join(want[:i], "\n")
				t.Errorf("seed %d:\n%s\non klatch:          %s\non the stock store: %s", seed, before, got[i], want[i])
				failed++
				break
			}
		}
	}
	t.Logf("%d of %d sequences failed", failed, *seeds)
}

// transcript has what one browser and its handlers have seen. Values that depend on chance or time are numbered in the
// order of their appearance.
type transcript struct {
	dialect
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
		if tr.cookies && !strings.HasPrefix(cookie, "SESSION.v=") {
			cookies = append(cookies, expires.ReplaceAllString(cookie, "Expires"))
		}
	}
	tr.add(event, p.status, cookies)
}

// addHandler runs commands. It skips those that change an object in place if the handler holds none of that name.
func (tr *transcript) addHandler(r *remote, commands ...string) {
	tr.add("has a session", r.found)
	holdsObject := map[string]bool{}
	for _, command := range commands {
		words := strings.Fields(strings.TrimPrefix(command, "elsewhere "))
		if slices.Contains([]string{"alter", "edit", "reassign"}, words[0]) && !holdsObject[words[1]] {
			continue
		}
		result := r.run(command)
		tr.add("  "+command, result, r.refused)
		if words[0] == "get" {
			holdsObject[words[1]] = strings.HasPrefix(result, "{")
		}
	}
	tr.addResponse("response", r.finish())
}

func (d dialect) transcribe(b browser, seed uint64) []string {
	random := rand.New(rand.NewPCG(seed, 0))
	tr := transcript{dialect: d}
	tr.addHandler(b.remotePost(), `set a {"k":1}`, `set b {"k":1}`)
	for range 6 {
		switch n := random.IntN(10); {
		case n == 0 && d.logins:
			user := pick(random, "901", "902")
			tr.addResponse("login of "+user, b.tryLogin(user))
		case n == 1 && d.logins:
			tr.addResponse("logout", b.try("POST /logout"))
		case n == 2 && d.logins:
			tr.addResponse("logout whose response is lost", b.clone().try("POST /logout"))
		default:
			method := pick(random, http.MethodGet, http.MethodPost)
			r := b.remote(method, pick(random, http.StatusOK, http.StatusSeeOther))
			tr.addHandler(r, d.randomCommands(random)...)
		}
	}
	last := []string{"values", "user"}
	if slices.Contains(d.commands, "describe") {
		last = append(last, "describe")
	}
	tr.addHandler(b.remotePost(), last...)
	return tr.lines
}

// randomCommands returns a handler. A quarter of its commands run on another thread, if they can.
func (d dialect) randomCommands(random *rand.Rand) (commands []string) {
	add := func(command string) {
		if !slices.Contains(d.onThread, command) && random.IntN(4) == 0 {
			command = "elsewhere " + command
		}
		commands = append(commands, command)
	}
	rotates := false
	for range random.IntN(6) {
		name := pick(random, "a", "b", "ü:.$")
		object := pick(random, "{}", `{"k":1}`, `{"k":2}`, `{"j":3}`)
		switch random.IntN(5) {
		case 0:
			add("set " + name + " " + pick(random, "1", "false", "null", `""`, `"é"`, object, object, object))
		case 1:
			add(pick(random, "get "+name, "get "+name, "pop "+name, "delete "+name, "values", "clear"))
		case 2:
			add("get " + name)
			add("alter " + name + " " + object)
		case 3: // with an object that the handler may have taken several commands ago
			add(pick(random, "alter "+name+" "+object, "edit "+name+" "+object, "reassign "+name))
		default:
			command := pick(random, slices.Concat(d.commands, d.onThread)...)
			rotates = rotates || command == "rotate 901" || command == "login 901"
			add(command)
		}
	}
	// After an unsaved change of ID, Spring Session on Redis deletes the new ID, and leaves the session alive.
	if random.IntN(10) == 0 && !rotates {
		add("destroy")
	}
	return commands
}

func pick[T any](random *rand.Rand, choices ...T) T { return choices[random.IntN(len(choices))] }
