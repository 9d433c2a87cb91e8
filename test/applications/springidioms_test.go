//go:build e2e

package applications

import (
	"fmt"
	"net/http"
	"testing"

	"klatch/internal/testkit/testcluster"
)

// TestSpringSessionIdioms runs the handlers of spring/Idioms.java on klatch and on Redis, in two save modes. Both
// stores must give the same results.
func TestSpringSessionIdioms(t *testing.T) {
	type row struct {
		name string
		run  func(browser) string
		want string
	}
	for mode, rows := range map[string][]row{
		"on-set-attribute": {
			{"FormBesideAddition", formBesideAddition, "200"},
			{"Impersonation", impersonation("/impersonate"), "lost"},
			{"LockedImpersonation", impersonation("/locked/impersonate"), "lost"},
			{"OldRelease", sessionOnOldRelease, "kept"},
		},
		"on-get-attribute": {
			{"ChangeInPlace", changeInPlace, "kept"},
			{"Impersonation", impersonation("/impersonate"), "kept"},
		},
	} {
		t.Run(mode, func(t *testing.T) {
			redis := testcluster.StartRedis(t)
			node := testcluster.New(t, 1)[0]
			node.Start("--store", testcluster.SQLite(t))
			node.WaitReady()
			sites := map[string]*site{
				"Redis": startAlone(t, SpringSessionOnRedis(Jetty.Name),
					"REDIS_URL=redis://"+redis.Address, "SPRING_SESSION_REDIS_SAVEMODE="+mode),
				"klatch": startAlone(t, Jetty, "KLATCH_NODES=http://"+node.API, "KLATCH_SAVEMODE="+mode),
			}
			for _, row := range rows {
				t.Run(row.name, func(t *testing.T) {
					for store, s := range sites {
						if got := row.run(s.login(t)); got != row.want {
							t.Errorf("on %s: got %s, want %s", store, got, row.want)
						}
					}
				})
			}
		})
	}
}

// formBesideAddition submits a form with @SessionAttributes. Its page has shown the cart while another tab added to it.
func formBesideAddition(b browser) string {
	form := b.begin("GET /order?")
	b.do("PUT /list?value=pen")
	form.finish().want(b.t, http.StatusOK)
	return fmt.Sprint(b.try("POST /order").status)
}

// impersonation reports whether the visitor keeps an Authentication that a handler has set without saving it.
func impersonation(path string) func(browser) string {
	return func(b browser) string {
		b.want(http.StatusOK, "POST "+path)
		return keptOrLost(b.want(http.StatusOK, "GET /app").User == "admin")
	}
}

// sessionOnOldRelease reports whether a session outlasts a request to a server that cannot read one of its attributes.
func sessionOnOldRelease(b browser) string {
	b.want(http.StatusOK, "POST /new-class")
	operator := b.site.browser(b.t)
	operator.want(http.StatusOK, "POST /release?old=true")
	b.try("PUT /list?value=pen") // which fails on Redis, since that decodes all attributes
	operator.want(http.StatusOK, "POST /release?old=false")
	return keptOrLost(b.try("GET /app").User == b.user)
}
