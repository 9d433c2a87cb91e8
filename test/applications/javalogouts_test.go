//go:build e2e

package applications

import (
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"klatch/internal/testkit/testcluster"
)

// TestSpringSessionLogouts checks who is still logged in after a change of ID, and after a user has ended her other
// sessions. Redis is the control.
func TestSpringSessionLogouts(t *testing.T) {
	for _, stack := range []string{"jetty3", "tomcat4", "undertow3"} {
		t.Run(stack, func(t *testing.T) {
			redis := testcluster.StartRedis(t)
			onRedis := startAlone(t, SpringSessionOnRedis(stack), "REDIS_URL=redis://"+redis.Address,
				"SPRING_SESSION_REDIS_REPOSITORYTYPE=indexed", "SPRING_SESSION_DATA_REDIS_REPOSITORYTYPE=indexed")
			node := testcluster.New(t, 1)[0]
			node.Start("--store", testcluster.SQLite(t))
			node.WaitReady()
			onKlatch := startAlone(t, SpringSession(stack), "KLATCH_NODES=http://"+node.API)

			for _, row := range []struct {
				name          string
				browser       func(*testing.T, *site) browser
				redis, klatch bool
			}{
				{"OldCookie", browserWithOldCookie, false, false},
				{"CallerWhoEndsOthers", browserThatEndsOthers, true, true},
				{"RememberedDevice", rememberedBrowser, true, true},
				{"RememberedDeviceThatWasEnded", rememberedBrowserThatWasEnded, true, false},
			} {
				t.Run(row.name, func(t *testing.T) {
					if got := hasSpringLogin(row.browser(t, onRedis)); got != row.redis {
						t.Errorf("logged in on Redis: got %t, want %t", got, row.redis)
					}
					if got := hasSpringLogin(row.browser(t, onKlatch)); got != row.klatch {
						t.Errorf("logged in on klatch: got %t, want %t", got, row.klatch)
					}
				})
			}
		})
	}
}

// TestSpringSessionRememberMeAndNode checks that the node's own ways to end a session also end its cookie, under Spring
// Session and under the Tomcat manager.
func TestSpringSessionRememberMeAndNode(t *testing.T) {
	for _, application := range []Application{Jetty, Spring} {
		t.Run(application.Name, func(t *testing.T) {
			node := testcluster.New(t, 1)[0]
			node.Start("--store", testcluster.SQLite(t), "--session.per-user", "2")
			node.WaitReady()
			s := startAlone(t, application, "KLATCH_NODES=http://"+node.API)
			for name, logOut := range map[string]func(user string){
				"user":   func(user string) { node.Run("user", "logout", user, "--admin", node.Admin) },
				"tenant": func(string) { node.Run("tenant", "logout", "default", "--yes", "--admin", node.Admin) },
				"eviction": func(user string) {
					s.browser(t).login(user)
					s.browser(t).login(user)
				},
			} {
				phone := rememberedBrowser(t, s)
				if !hasSpringLogin(phone.clone()) {
					t.Fatalf("before %s: got a guest, want the remembered user", name)
				}
				logOut(phone.user)
				if hasSpringLogin(phone) {
					t.Errorf("after %s: got the remembered user, want a guest", name)
				}
			}
		})
	}
}

// TestSpringSessionAcrossRestore checks that the client does not take a restore for nodes of different clusters.
func TestSpringSessionAcrossRestore(t *testing.T) {
	url, user, err := startPostgres(t).Database()
	check(t, err)
	store := []string{"--store.url", url, "--store.user", user}
	nodes := testcluster.New(t, 3)
	var urls []string
	for _, n := range nodes {
		n.Start(store...)
		urls = append(urls, "http://"+n.API)
	}
	nodes.WaitHealthy()
	s := startAlone(t, Jetty, "KLATCH_NODES="+strings.Join(urls, ","))
	b := s.login(t)

	file := filepath.Join(t.TempDir(), "backup")
	nodes[0].Run("store", "backup", file, "--admin", nodes[0].Admin)
	nodes[0].Run(append([]string{"store", "restore", "--replace", file, "--save-to", file + ".replaced"}, store...)...)
	nodes.WaitHealthy()
	testcluster.Eventually(t, func() error {
		if log := s.servers[0].Log(); strings.Count(log, "is ready again") < len(nodes) {
			return fmt.Errorf("the client has not probed all nodes since the restore: %s", log)
		}
		return nil
	})
	b.want(http.StatusOK, "POST /end-others")
	if log := s.servers[0].Log(); strings.Contains(log, "different clusters") {
		t.Errorf("got a report of different clusters, want none: %s", log)
	}
}

// TestFrameworksShiroRememberMe checks that a revocation ends Shiro's cookie. The application has no page at
// /remembered, so a user gets 404 there, and a guest is sent to the login.
func TestFrameworksShiroRememberMe(t *testing.T) {
	s := startFramework(t, "sticky", framework{name: "shiro"}.command)
	b := s.browser(t).at(0) // each server draws its own key for the cookie
	read(b.send("POST /login", "username=ann&password=secret&rememberMe=true")).want(t, http.StatusFound)
	withOnlyCookie(b, "rememberMe").at(0).want(http.StatusNotFound, "GET /remembered")
	s.nodes[0].Run("user", "logout", "ann", "--admin", s.nodes[0].Admin)
	withOnlyCookie(b, "rememberMe").at(0).want(http.StatusFound, "GET /remembered")
}

// hasSpringLogin posts a form. That gets 409 if a login has just replaced the cookie.
func hasSpringLogin(b browser) bool {
	return b.try("POST /app").want(b.t, http.StatusCreated, http.StatusConflict).User != ""
}

// withOnlyCookie returns a copy of b that has lost all other cookies, as in a restart.
func withOnlyCookie(b browser, name string) browser {
	b.t.Helper()
	for _, cookie := range b.jar.Cookies(cookieURL) {
		if cookie.Name == name {
			restarted := b.site.browser(b.t, cookie)
			restarted.user = b.user
			return restarted
		}
	}
	b.t.Fatalf("got no cookie %q", name)
	return b
}

func browserWithOldCookie(t *testing.T, s *site) browser {
	b := s.login(t)
	old := b.clone()
	b.login(b.user)
	return old
}

func browserThatEndsOthers(t *testing.T, s *site) browser {
	b := s.login(t)
	phone := s.browser(t).login(b.user)
	b.want(http.StatusOK, "POST /end-others")
	phone.wantLoggedOut()
	return b
}

func rememberedBrowser(t *testing.T, s *site) browser {
	b := s.browser(t)
	b.user = s.newUser()
	read(b.send("POST /login", "password=secret&remember-me=true&username="+b.user)).want(t, http.StatusOK)
	return withOnlyCookie(b, "remember-me")
}

func rememberedBrowserThatWasEnded(t *testing.T, s *site) browser {
	phone := rememberedBrowser(t, s)
	s.browser(t).login(phone.user).want(http.StatusOK, "POST /end-others")
	return phone
}
