//go:build e2e

package applications

import (
	"fmt"
	"net/http"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"klatch/internal/testkit/testcluster"
)

// TestSpringSession runs the same application on klatch and on Redis, with each server. Its requests share no objects,
// so one instance is enough.
func TestSpringSession(t *testing.T) {
	for _, stack := range []string{"jetty3", "jetty4", "tomcat3", "tomcat4", "undertow3", "webflux3", "webflux4"} {
		t.Run(stack, func(t *testing.T) {
			redis := testcluster.StartRedis(t)
			onRedis := startAlone(t, SpringSessionOnRedis(stack), "REDIS_URL=redis://"+redis.Address)
			node := testcluster.New(t, 1)[0]
			node.Start("--store", testcluster.SQLite(t), "--session.turns=off")
			node.WaitReady()
			onKlatch := startAlone(t, SpringSession(stack), "KLATCH_NODES=http://"+node.API)

			acrossTimeout := "500"
			if onRedis.application.onWebFlux() {
				acrossTimeout = "200" // WebFlux does not try to save a session that has expired
			}
			for _, row := range []struct {
				name          string
				run           func(browser) string
				redis, klatch string
			}{
				{"ReadCartDuringAddition", readCartDuringAddition, "lost", "kept"},
				{"ChangeInPlace", changeInPlace, "lost", "lost"},
				{"SecondSaveBesideOthers", secondSaveBesideOthers, "kept", "kept"},
				{"ActionsWithAnAttributeEach", actionsWithAnAttributeEach, allKept, allKept},
				{"WriteSkew", writeSkew, "200 kept", "409 lost"},
				{"PollDuringLogin", pollDuringLogin, "500", "200"},
				{"PollDuringLogout", pollDuringLogout, "500", "200"},
				{"PollAcrossTimeout", pollAcrossTimeout, acrossTimeout, "200"},
			} {
				t.Run(row.name, func(t *testing.T) {
					if got := row.run(onRedis.visit(t)); got != row.redis {
						t.Errorf("on Redis: got %s, want %s", got, row.redis)
					}
					if got := row.run(onKlatch.visit(t)); got != row.klatch {
						t.Errorf("on klatch: got %s, want %s", got, row.klatch)
					}
				})
			}
			t.Run("LogoutWithNewID", func(t *testing.T) { testLogoutWithNewID(t, onKlatch) })
			t.Run("UserLogout", func(t *testing.T) {
				b := onKlatch.login(t)
				b.do("GET /app")
				node.Run("user", "logout", b.user, "--admin", node.Admin)
				b.wantLoggedOut()
			})
			t.Run("ReadOnlyPage", func(t *testing.T) {
				stock := writesOfPage(onRedis.login(t), func() int { return redisWrites(t, redis) })
				got := writesOfPage(onKlatch.login(t), func() int {
					const name = "klatch_store_operations_total"
					return int(testcluster.Metric(t, node.Metrics(), name, `kind="session"`, `verb="put"`))
				})
				if got != 0 || stock == 0 {
					t.Errorf("got %d writes on klatch and %d on Redis, want them only on Redis", got, stock)
				}
			})
			t.Run("Differential", func(t *testing.T) { testSameAsStock(t, onKlatch, onRedis, springSessionDialect) })
		})
	}
}

// startAlone starts a site that has only one instance of an application. env selects its store.
func startAlone(t *testing.T, application Application, env ...string) *site {
	s := &site{application: application}
	s.servers = []*Server{application.StartAlone(t, append(env, javaOptions, s.startGates(t))...)}
	s.url = "http://" + s.servers[0].Address
	return s
}

func (a Application) onWebFlux() bool { return strings.HasPrefix(a.Name, "webflux") }

func (a Application) onSpringSession() bool { return a.Name == Jetty.Name || a.onWebFlux() }

func keptOrLost(kept bool) string {
	if kept {
		return "kept"
	}
	return "lost"
}

func readCartDuringAddition(b browser) string {
	if b.site.application.onWebFlux() { // which has no @SessionScope, so the handler assigns the cart back
		b.do("PUT /list?value=book")
		slow := b.remote(http.MethodGet, http.StatusOK)
		slow.PutBack("list", slow.Get("list"))
		b.do("PUT /list?value=pen")
		slow.finish().want(b.t, http.StatusOK)
		return keptOrLost(slices.Contains(b.do("GET /app").List, "pen"))
	}
	b.do("PUT /cart?value=book")
	slow := b.begin("GET /cart?")
	b.do("PUT /cart?value=pen")
	slow.finish().want(b.t, http.StatusOK)
	return keptOrLost(slices.Contains(b.do("GET /cart").List, "pen"))
}

// changeInPlace changes an object without assigning it.
func changeInPlace(b browser) string {
	b.do("PUT /object?name=price&value=100")
	r := b.remotePost()
	r.Get("object")
	r.run("alter object", `{"price":"50"}`)
	r.finish().want(b.t, http.StatusOK)
	return keptOrLost(b.do("GET /app").Object["price"] == "50")
}

// secondSaveBesideOthers is the story "demotion" of the table of cases, which servlets cannot run there.
func secondSaveBesideOthers(b browser) string {
	b.do("PUT /app?name=role&value=admin")
	b.do("PUT /app?name=demoted&value=yes")
	slow := b.remote(http.MethodGet, http.StatusOK)
	slow.run("pop demoted")
	slow.Save()
	b.wantValue("demoted", "")
	for i := range 5 {
		b.do(fmt.Sprintf("PUT /app?name=a%d", i))
	}
	slow.Set("role", `"user"`)
	slow.finish().want(b.t, http.StatusOK)
	return keptOrLost(b.do("GET /app?name=role").Value == "user")
}

const allKept = "[200 200 200 200] [kept kept kept kept]"

// actionsWithAnAttributeEach overlaps four POSTs. Each first lists the names, as Spring Security's CSRF filter does on
// WebFlux when it looks for its token. These applications have that filter turned off.
func actionsWithAnAttributeEach(b browser) string {
	names := []string{"w", "x", "y", "z"}
	var actions []*remote
	for _, name := range names {
		r := b.remotePost()
		r.Names()
		r.Set(name, "1")
		actions = append(actions, r)
	}
	var statuses []int
	var attributes []string
	for _, r := range actions {
		statuses = append(statuses, r.finish().status)
	}
	for _, name := range names {
		attributes = append(attributes, keptOrLost(b.do("GET /app?name="+name).Value == "1"))
	}
	return fmt.Sprint(statuses, attributes)
}

// writeSkew verifies an account that another request has replaced meanwhile. Keeping that would verify the wrong one.
func writeSkew(b browser) string {
	b.do("PUT /app?name=account&value=mallory")
	slow := b.remotePost()
	slow.Get("account")
	b.do("PUT /app?name=account&value=ann")
	slow.Set("verified", "true")
	status := slow.finish().status
	b.wantValue("account", "ann")
	return fmt.Sprint(status, " ", keptOrLost(b.do("GET /app?name=verified").Value == "true"))
}

func pollDuringLogin(b browser) string {
	poll := b.begin("GET /app?")
	b = b.login(b.site.newUser())
	defer b.do("GET /app")
	return fmt.Sprint(poll.finish().status)
}

func pollDuringLogout(b browser) string {
	thief := b.login(b.site.newUser()).clone()
	poll := thief.begin("GET /app?")
	b.want(http.StatusOK, "POST /logout")
	defer thief.wantLoggedOut()
	return fmt.Sprint(poll.finish().status)
}

func pollAcrossTimeout(b browser) string {
	r := b.remotePost()
	r.run("timeout 3")
	r.finish().want(b.t, http.StatusOK)
	poll := b.begin("GET /app?")
	time.Sleep(4 * time.Second)
	defer b.wantLoggedOut()
	return fmt.Sprint(poll.finish().status)
}

// On WebFlux, Spring Security logs out by removing the user and changing the ID. It invalidates only if configured to.
func testLogoutWithNewID(t *testing.T, s *site) {
	for _, last := range []string{"save", "destroy"} {
		b := s.login(t)
		thief := b.clone()
		slow := thief.begin("POST /renew?")
		logout := b.remotePost()
		logout.Delete("SPRING_SECURITY_CONTEXT")
		logout.run("rotate", b.user)
		logout.run(last)
		logout.finish().want(t, http.StatusOK)

		slow.finish().want(t, http.StatusConflict)
		thief.wantLoggedOut()
		thief.want(http.StatusOK, "POST /logout") // as after a double click
	}
}

// writesOfPage returns by how much a page that only reads increases a count of the store's writes.
func writesOfPage(b browser, writes func() int) int {
	before := writes()
	if before == 0 {
		b.t.Fatal("the store has counted no write for a login")
	}
	b.do("GET /app")
	return writes() - before
}

func redisWrites(t *testing.T, redis testcluster.Redis) int {
	info := testcluster.Output(t, exec.Command("redis-cli", "-u", "redis://"+redis.Address, "info", "persistence"))
	return decode[int](t, regexp.MustCompile(`rdb_changes_since_last_save:(\d+)`).FindStringSubmatch(info)[1])
}
