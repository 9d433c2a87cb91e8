//go:build e2e

package e2e

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"klatch/internal/testkit/testcluster"
)

// An operator who has nothing but the console ends one of a user's sessions, and then pages through all of them.
func TestConsoleBrowsesData(t *testing.T) {
	t.Parallel()
	all := startShop(t)
	o := newOperator(openBrowser(t)("http://"+all[0].Admin), all[0].Admin, all)

	o.wantTabs("Overview Sessions Users Conflicts Nodes Cache")
	o.navigate("/nodes", "Nodes")
	o.click(`#n2 a[href$="level=debug"]`)
	o.waitFor("h1", "Set the log level of n2 to debug")
	o.click("form.narrow button")
	o.waitFor("#n2 .choice b", "debug")
	o.shoot("log-level")

	o.navigate("/users", "Users")
	o.submit("prefix", "customer5")
	o.waitFor("#list tbody tr:first-child", "customer50@shop.example")
	o.shoot("users")

	o.navigate("/conflicts", "Conflicts")
	o.waitFor(".race", "POST /checkout")
	o.waitFor("#advice", "session.independent")
	o.shoot("conflicts")

	o.navigate("/sessions", "Sessions")
	o.submit("user", "grace")
	o.waitFor("h1", "Sessions of grace")
	o.waitFor("#list", "phone")
	o.click(`td a[href^="/sessions/end"]`)
	o.waitFor("h1", `End one session of "grace"`)
	o.click("form.narrow button")
	o.waitFor("main", "Confirmed by")
	o.reloadUntil("/sessions?user=grace", "#list tbody", `^(phone|laptop)\t[^\n]*\n?$`)

	o.navigate("/sessions", "Sessions")
	o.click("[rel=next]")
	o.waitFor("#list", "First page")
	o.shoot("sessions")

	o.click(`a[href^="/sessions/logout"]`)
	o.waitFor("h1", `Log out everyone in the tenant "default"`)
	o.shoot("logout-all")
	o.click("form.narrow button")
	o.waitFor("main", "delete those keys")
	o.shoot("logout-all-done")
	o.reloadUntil("/sessions", "#list", "No sessions yet")
}

// startShop starts two nodes, and fills them with sessions and a conflict.
func startShop(t *testing.T) nodes {
	all, store := newNodes(t, 2), testcluster.SQLite(t)
	all[0].startOn(store)
	all[1].startOn(store)
	all.waitHealthy()

	logIn := func(user, label string) {
		body := fmt.Sprintf(`{"user":%q,"label":%q,"attributes":{"cart":["oolong"]}}`, user, label)
		all[1].do(http.MethodPost, "/v1/sessions", body, []int{http.StatusCreated})
	}
	logIn("grace", "phone")
	logIn("grace", "laptop")
	for i := range 55 {
		logIn(fmt.Sprintf("customer%d@shop.example", i), "")
	}

	// A checkout has read the cart before another request emptied it.
	path, created := all[1].create(`{"cart":["oolong"]}`)
	all[1].do(http.MethodPost, path+"/save", `{"attributes":{"cart":[]}}`, ok)
	checkout := fmt.Sprintf(`{"attributes":{"paid":true},"snapshot":{"version":%q,"attributes":{"cart":["oolong"]},`+
		`"read":["cart"],"method":"POST","route":"/checkout"}}`, created.session.Version)
	all[1].do(http.MethodPost, path+"/save", checkout, []int{http.StatusConflict})
	return all
}

// navigate opens a page through the navigation, and waits for its heading.
func (o operator) navigate(path, heading string) {
	o.t.Helper()
	o.click(fmt.Sprintf("nav a[href^=%q]", path))
	o.waitFor("h1", heading)
}

// wantTabs checks the titles in the navigation.
func (o operator) wantTabs(want string) {
	o.t.Helper()
	if got := strings.Join(strings.Fields(o.waitFor("nav", "Overview")), " "); got != want {
		o.t.Errorf("the tabs are %q, want %q", got, want)
	}
}
