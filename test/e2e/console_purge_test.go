//go:build e2e

package e2e

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/chromedp"

	"klatch/test/cacheclient"
)

// wantValue fails the test unless a field of a form has the value.
func (o operator) wantValue(selector, want string) {
	o.t.Helper()
	o.act(selector, "window.value = element.value")
	if got := evaluate[string](o.player, "value"); got != want {
		o.t.Errorf("%s has the value %q, want %q", selector, got, want)
	}
}

func TestConsolePurgesTheTenantThatWasEntered(t *testing.T) {
	t.Parallel()
	var price atomic.Int64
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Cache-Control", "max-age=3600")
		fmt.Fprint(w, price.Load())
	}))
	t.Cleanup(origin.Close)
	all := startNodes(t, 1, "--origin", origin.URL)
	all[0].addTenant("shop")
	path := "/p/0b0f6c1e-5d0a-4f0e-9c59-7c1d2e3f4a5b/" + strings.Repeat("tea-", 60) + "?size=large"
	wantPrices := func(want string) {
		t.Helper()
		var got []string
		for _, host := range []string{"localhost", "shop.example"} {
			got = append(got, string(send(t, http.MethodGet, "http://"+all[0].Proxy+path, "", ok, "Host: "+host).body))
		}
		if strings.Join(got, " ") != want {
			t.Errorf("the tenants default and shop have the prices %v, want %s", got, want)
		}
	}
	wantPrices("0 0")
	price.Store(1)

	o := openConsole(t, all, "/cache")
	o.submit("what", "https://shop.example"+path)
	o.waitFor("main", `The host shop.example belongs to the tenant "shop"`)
	o.click("main .button")
	o.wantValue("[name=what]", "https://shop.example"+path)
	o.wantValue("[name=tenant]", "")
	wantPrices("0 0")

	o.fill("[name=tenant]", "shop")
	o.submit("what", "https://www.shop.example"+path) // no tenant has this host
	o.confirm(`Purge for the tenant "shop"`)
	o.waitFor("main", `Purged for the tenant "shop": the page https://www.shop.example`+path)
	wantPrices("0 1")
	o.click("main .button")
	o.wantValue("[name=tenant]", "shop")
}

func TestConsolePurgesTagsOfAnApplicationCache(t *testing.T) {
	t.Parallel()
	all := startNodes(t, 1)
	held := map[string]int{"tea": 0, "coffee": 0, "green tea": 1}
	var values []cacheclient.Values
	for tag := range held {
		values = append(values, cacheclient.Values{First: len(values), Count: 1, Size: 10, Tag: tag})
		cacheclient.Store(t, all.cluster(), values[len(values)-1], (*cacheclient.Client).Set)
	}
	o := openConsole(t, all, "/")
	o.reloadUntil("/cache", "#tags select", "load / load")
	o.shoot("application-cache")

	o.submit("tag", "tea,, coffee")
	o.waitFor("main", "A tag is blank")
	o.click("main .button")
	o.wantValue("#tags [name=tag]", "tea,, coffee")

	o.submit("tag", "tea, coffee, ")
	o.waitFor("h1", "Purge the cache")
	o.act("#question", goBack)
	o.act("#tags", `requestAnimationFrame(() => requestAnimationFrame(() => window.drawn = true))`)
	o.act("#tags", `if (!window.drawn) throw Error("a reload may still begin")`)
	o.wantValue("#tags [name=tag]", "tea, coffee, ")

	o.submit("tag", "coffee, tea")
	o.click("#question a") // Cancel
	o.wantValue("#tags [name=tag]", "coffee, tea")

	o.submit("tag", "tea, coffee, ")
	o.confirm(`Purge the cache "load" of the application "load"`)
	o.waitFor("main", `All values with the tag "tea" or "coffee"`)
	for _, v := range values {
		if got := cacheclient.Held(t, all.cluster(), v); got != held[v.Tag] {
			t.Errorf("the nodes hold %d values with the tag %q, want %d", got, v.Tag, held[v.Tag])
		}
	}
}

func TestConsoleQuestionOutlastsAHeldKey(t *testing.T) {
	t.Parallel()
	all := startNodes(t, 1, "--origin", "http://127.0.0.1:1")
	session, _ := all[0].create(`{"cart":"tea"}`)
	o := openConsole(t, all, "/")
	enter := func(repeats bool) {
		key := input.DispatchKeyEventParams{
			Type: "keyDown", Key: "Enter", Code: "Enter", Text: "\r", WindowsVirtualKeyCode: 13, AutoRepeat: &repeats,
		}
		_, err := chromedp.Call(o.tab, input.DispatchKeyEvent, key)
		check(t, err)
	}
	for page, link := range map[string]string{
		"/sessions": `a[href^="/sessions/logout"]`, "/nodes": `a[href^="/nodes/drain"]`, "/cache": "#caches .corner a",
	} {
		o.open(page)
		o.act(link, "") // focuses it
		enter(false)
		o.act("form.narrow", `element.onsubmit = () => { window.confirmed = true; return false }
			requestAnimationFrame(() => requestAnimationFrame(() => window.drawn = true))`)
		o.act("form.narrow", `if (!window.drawn) throw Error("the browser has yet to choose the focus")`)
		for range 5 {
			enter(true)
		}
		if evaluate[bool](o.player, `window.confirmed ?? false`) {
			t.Errorf("the held key has answered the question of %s", page)
		}
	}
	all[0].do(http.MethodGet, session, "", ok)
}

func TestConsoleQuestionOutlastsADoubleClick(t *testing.T) {
	t.Parallel()
	o := openConsole(t, startNodes(t, 1), "/nodes")
	o.click(`a[href^="/nodes/drain"]`)
	o.act("#question", `if (document.readyState != "complete") throw Error("the page is loading")
		element.onsubmit = () => { window.confirmed = true; return false }
		const { x, y } = element.querySelector("button").getBoundingClientRect()
		window.place = [x + 5, y + 5]`)
	place := evaluate[[2]float64](o.player, "place")
	for _, count := range []int{2, 1} {
		o.do("click", chromedp.MouseClickXY(place[0], place[1], chromedp.ClickCount(count)))
		if got := evaluate[bool](o.player, `window.confirmed ?? false`); got != (count == 1) {
			t.Errorf("after click number %d, confirmed = %t", count, got)
		}
	}
}

func TestConsoleExplainsWaitsWithoutConflicts(t *testing.T) {
	t.Parallel()
	all := startNodes(t, 1)
	_, created := all[0].create(`{"cart":[]}`)
	cookie := "Klatch-Session: " + created.cookie
	all[0].do(http.MethodGet, "/v1/session", "", ok, cookie, "Klatch-Action: 1 POST /poll")
	all[0].do(http.MethodGet, "/v1/session", "", ok, cookie, "Klatch-Action: 2 POST /poll", "Klatch-Turn: wait")

	o := openConsole(t, all, "/")
	o.reloadUntil("/conflicts", "#waits", `(?s)Waits are normal.*session\.no-wait.*POST /poll`)
	o.waitFor("main", "No recent conflicts")
	o.shoot("waits")
}
