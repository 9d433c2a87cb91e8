//go:build e2e

package e2e

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	library "klatch"
	"klatch/internal/testkit/testcluster"
	_ "klatch/store/sqlite"
)

// openConsole opens a page of the first node's console.
func openConsole(t *testing.T, all nodes, page string) operator {
	t.Helper()
	return newOperator(openBrowser(t)("http://"+all[0].Admin+page), all[0].Admin, all)
}

// in opens a page for a subtest, in the same tab.
func (o operator) in(t *testing.T, page string) operator {
	t.Helper()
	o.t = t
	o.open(page)
	return o
}

// travel runs a statement that leaves the page, and waits for the heading of the next one.
func (o operator) travel(statement, heading string) {
	o.t.Helper()
	o.act("main", "element.id = 'left'; "+statement)
	o.waitFor("#main h1, #main h2", heading)
}

const goBack, reload = "history.back()", "location.reload()"

// accept confirms the question on the page.
func (o operator) accept(question string) {
	o.t.Helper()
	o.waitFor("h1", question)
	o.click("form.narrow button")
}

func (n *node) addTenant(name string) {
	n.t.Helper()
	send(n.t, http.MethodPut, "http://"+n.Admin+"/v1/tenants/"+name, `{"hosts":["`+name+`.example"]}`,
		[]int{http.StatusCreated})
}

func TestConsoleNoticesThatItsNodeIsFrozen(t *testing.T) {
	t.Parallel()
	all := startNodes(t, 1)
	o := openConsole(t, all, "/")
	o.act("h1", `element.textContent = ""`) // an update restores the heading, so the stream is open
	o.waitFor("h1", "All is well")
	all[0].Pause()
	t.Cleanup(all[0].Resume)
	o.waitFor("#lost:not([hidden])", "this page is out of date")
	o.shoot("frozen")
	all[0].Resume()
	o.waitFor("#lost[hidden] + main h1", "All is well")
}

func TestConsolePurgesWhatItSays(t *testing.T) {
	t.Parallel()
	var price atomic.Int64
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Cache-Control", "max-age=3600")
		fmt.Fprint(w, price.Load())
	}))
	t.Cleanup(origin.Close)
	all := startNodes(t, 1, "--origin", origin.URL)
	all[0].addTenant("shop")
	wantPrices := func(t *testing.T, want string) {
		t.Helper()
		var got []string
		for _, host := range []string{"localhost", "shop.example"} {
			page := send(t, http.MethodGet, "http://"+all[0].Proxy+"/shop/catalog", "", ok, "Host: "+host)
			got = append(got, string(page.body))
		}
		if strings.Join(got, " ") != want {
			t.Errorf("the tenants default and shop have the prices %v, want %s", got, want)
		}
	}
	wantPrices(t, "0 0")
	price.Store(1)
	console := openConsole(t, all, "/")

	t.Run("a trailing space", func(t *testing.T) {
		o := console.in(t, "/cache")
		o.submit("what", "/shop/catalog ")
		o.confirm("Purge")
		wantPrices(t, "1 0")
		o.waitFor("main", `Purged for the tenant "default": the page /shop/catalog`)
	})
	t.Run("all tenants", func(t *testing.T) {
		price.Store(2)
		o := console.in(t, "/cache")
		o.waitFor("#caches", "HTTP responses of all tenants")
		o.click("#caches .corner a")
		o.accept("Purge")
		o.waitFor("h1", "Done")
		wantPrices(t, "2 2")
		o.waitFor("main", "Purged for all tenants")
	})
}

func TestConsolePurgesAGoCache(t *testing.T) {
	t.Parallel()
	store := testcluster.SQLite(t)
	all := startNodesOn(t, 1, store)
	program, err := library.Open(library.Config{
		Application: "shop", Name: "program", Store: store, Gossip: "127.0.0.1:0", Join: []string{all[0].Gossip},
		Settings: map[string]string{"secret-file": all[0].SecretFile}, Logger: slog.New(slog.DiscardHandler),
	})
	check(t, err)
	t.Cleanup(func() { check(t, program.Close()) })
	var database atomic.Int64
	load := func(context.Context, string) (int64, error) { return database.Load(), nil }
	prices := library.NewCache(program, "prices", load, library.CacheOptions[string, int64]{
		Tags: func(key string, _ int64) []string { return []string{key} },
	})
	wantPrices := func(tea, coffee int64) {
		t.Helper()
		for key, want := range map[string]int64{"tea": tea, "coffee": coffee} {
			if got, err := prices.Get(t.Context(), key); got != want || err != nil {
				t.Errorf("Get(%q) = %d, %v, want %d", key, got, err, want)
			}
		}
	}
	all[0].WaitMembers(2)
	all[0].WaitInSync()
	wantPrices(0, 0)
	database.Store(1)
	o := openConsole(t, all, "/")
	o.reloadUntil("/cache", "#caches", `prices Go cache\t1\t2\t`)
	o.shoot("go-cache")

	o.submit("tag", " ")
	o.waitFor("main", "A tag is blank")
	o.click("main .button")
	o.submit("tag", "tea ")
	o.confirm("Purge the Go cache")
	o.waitFor("main", `All values with the tag "tea" in the Go cache "prices" were purged, for all tenants.`)
	wantPrices(1, 0)

	database.Store(2)
	o.click("main .button")
	o.click("#caches .corner a")
	o.confirm("Purge the Go cache")
	wantPrices(2, 2)
}

func TestConsoleRepeatsNoForm(t *testing.T) {
	t.Parallel()
	all := startNodes(t, 1)
	logIn := func(t *testing.T) (id string) {
		return send(t, http.MethodPost, "http://"+all[0].API+"/v1/sessions",
			`{"user":"ann","attributes":{"cart":"oolong"}}`, []int{http.StatusCreated}).session.ID
	}
	wantLogged := func(t *testing.T, text string) {
		t.Helper()
		testcluster.Eventually(t, func() error {
			if got := strings.Count(all[0].Log(), text); got != 1 {
				return fmt.Errorf("the log has %d lines with %q, want 1", got, text)
			}
			return nil
		})
	}
	console := openConsole(t, all, "/")

	t.Run("log out everyone", func(t *testing.T) {
		o := console.in(t, "/sessions/logout")
		o.waitFor("h1", "Log out everyone")
		action := evaluate[string](o.player, `document.querySelector("main form").action`)
		o.doubleClick("form.narrow button")
		o.waitFor("h1", "Done")
		id := logIn(t)
		o.travel(reload, "Done")
		o.travel(goBack, "Done")
		o.travel(fmt.Sprintf("Object.assign(element.appendChild(document.createElement('form')), "+
			"{method: 'post', action: %q}).submit()", action), "Done")
		send(t, http.MethodGet, "http://"+all[0].API+"/v1/sessions/"+id, "", ok)
		wantLogged(t, "/sessions/logout")
	})
	t.Run("end a session", func(t *testing.T) {
		o := console.in(t, "/sessions/end?id="+logIn(t))
		o.confirm("End one session")
		o.travel(reload, "Done")
		o.travel(goBack, "Done")
	})
	t.Run("reveal", func(t *testing.T) {
		o := console.in(t, "/sessions/detail?id="+logIn(t))
		o.click("#values button")
		o.waitFor("#values", "oolong")
		o.navigate("/nodes", "Nodes")
		o.travel(goBack, "Session")
		o.waitFor("#values", "Reveal")
		wantLogged(t, "values revealed")
	})
	for page, field := range map[string]string{"/sessions": "user", "/users": "prefix"} {
		t.Run("find "+field, func(t *testing.T) {
			o := console.in(t, page)
			o.submit(field, "nobody")
			o.waitFor("#list", "tenant matches")
			o.navigate("/nodes", "Nodes")
			o.travel(goBack, "") // Sessions or Users
			o.waitFor("#list", "tenant matches")
		})
	}
}

func TestConsoleHasAWayBackAfterATypo(t *testing.T) {
	t.Parallel()
	all := startNodes(t, 1, "--origin", "http://127.0.0.1:1")
	all[0].addTenant("shop")
	o := openConsole(t, all, "/")
	tabs := map[string]string{
		"/sessions": "Sessions", "/users": "Users", "/conflicts": "Conflicts", "/tenants": "Tenants", "/cache": "Cache",
	}
	for tab, heading := range tabs {
		mistype := func() {
			o.open(tab)
			if tab == "/cache" {
				o.fill("[name=what]", "/tea")
			}
			o.submit("tenant", "shpo")
			o.waitFor("main", `There is no tenant "shpo"`)
		}
		mistype()
		o.click("main .button")
		o.waitFor("h1", heading)
		mistype()
		o.navigate("/users", "Users")
	}
	o.open("/sessions?tenant=shpo")
	o.shoot("no-tenant")

	o.open("/tenants")
	o.submit("tenant", " Shop ")
	o.waitFor("main dl", "shop.example")

	for _, address := range []string{"/session", "/nodes/", "/sessions/find"} {
		o.open(address)
		o.waitFor("h1", "No such page")
		o.shoot("no-page")
		o.click("main .button")
		o.waitFor("h1", "All is well")
	}
}

func TestConsoleTellsOfAStoreOutage(t *testing.T) {
	t.Parallel()
	server := testcluster.StartCouchbase(t)
	all := startNodesOn(t, 1, server.URL, "--origin", "http://127.0.0.1:1")
	o := openConsole(t, all, "/")
	o.waitFor("h1", "All is well")
	server.Control("stop")
	o.waitFor("h1", "The store is unavailable")
	o.waitFor("#store.wrong", "store-down")
	o.shoot("outage-overview")

	o.navigate("/sessions", "Not available")
	o.shoot("outage-sessions")
	o.click("main .button")
	o.waitFor("h1", "The store is unavailable")

	o.navigate("/cache", "Cache")
	o.submit("what", "/tea")
	o.accept("Purge")
	o.waitFor("h1", "ot done") // or possibly not
	o.shoot("outage-purge")
	o.travel(reload, "ot done")

	server.Control("start")
	all.waitHealthy()
	o.travel(goBack, "Purge")
	o.confirm("Purge")
}

func TestConsoleShowsBothRoutesOfARace(t *testing.T) {
	t.Parallel()
	all := startNodes(t, 2)
	path, created := all[0].create(`{"theme":"light"}`)
	save := func(n *node, route, theme string) {
		n.do(http.MethodPost, path+"/save", fmt.Sprintf(`{"attributes":{"theme":%q},"snapshot":{"version":%q,`+
			`"attributes":{"theme":"light"},"read":["theme"],"framework":"express","method":"GET","route":%q,`+
			`"status":200}}`, theme, created.session.Version, route), ok)
	}
	save(all[0], "/theme/:name", "dark")
	save(all[1], "/home", "blue")

	o := openConsole(t, all, "/")
	o.reloadUntil("/conflicts", ".race",
		`Saved first\tSaved second\tOverwrote the first.*\s+GET /theme/:name\s+GET /home\t1\t0\t0`)
	o.waitFor("#advice", `lockPaths: ["/home", "/theme"]`)
	o.shoot("race")
}
