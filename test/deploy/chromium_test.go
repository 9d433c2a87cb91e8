//go:build e2e

package deploy

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"klatch/internal/testkit"
)

func startChromium(t *testing.T) context.Context {
	t.Helper()
	options := chromedp.WithAllocatorOptions(chromedp.ExecPath(testkit.Program(t, "chromium")), chromedp.NoSandbox,
		chromedp.StartTimeout(2*time.Minute))
	chromium, stop := chromedp.NewContext(t.Context(), options)
	t.Cleanup(stop)
	check(t, chromedp.Do(chromium))
	return chromium
}

// account is what the shop keeps in a session.
type account struct {
	User  string
	Items int
}

// shopPage is what the shop shows.
type shopPage struct {
	Account account
	Server  string // the short ID of a container
	Devices int
	Text    string
}

// readPage is a script that returns a shopPage. It throws until a page has loaded that it has not read yet.
const readPage = `{
	if (document.readyState != "complete" || window.wasRead) throw Error("the next page has not loaded")
	window.wasRead = true
	const text = selector => document.querySelector(selector)?.innerText.trim() ?? "";
	({
		Account: {User: text("#user"), Items: Number(text("#cart-count"))},
		Server: text("#server"),
		Devices: document.querySelectorAll("#devices li").length,
		Text: text("body"),
	})
}`

// device is a browser tab on the shop, with its own cookies.
type device struct {
	t    *testing.T
	tab  context.Context
	want account // what every page must show
}

func logIn(t *testing.T, chromium context.Context, address, user string) *device {
	t.Helper()
	tab, stop := chromedp.NewContext(chromium, chromedp.WithNewBrowserContext())
	t.Cleanup(stop)
	check(t, chromedp.Do(tab, chromedp.Navigate(address)))
	d := &device{t: t, tab: tab}
	d.nextPage()
	d.addTea() // the login must keep the cart
	d.run(fmt.Sprintf(`document.querySelector("#login [name=user]").value = %q`, user))
	d.want.User = user
	d.click("#login button")
	return d
}

func (d *device) run(script string) {
	d.t.Helper()
	_, err := chromedp.Run(d.tab, chromedp.Evaluate[chromedp.Void](script))
	check(d.t, err)
}

// nextPage waits until a navigation has ended, and checks the new page.
func (d *device) nextPage() (page shopPage) {
	d.t.Helper()
	testkit.Eventually(d.t, time.Minute, func() (err error) {
		page, err = chromedp.Run(d.tab, chromedp.Evaluate[shopPage](readPage))
		return err
	})
	if page.Server == "" || page.Account != d.want {
		d.t.Fatalf("got %+v, want the shop with %+v", page, d.want)
	}
	return page
}

func (d *device) reload() shopPage {
	d.t.Helper()
	d.run("location.reload()")
	return d.nextPage()
}

func (d *device) click(button string) {
	d.t.Helper()
	d.run(fmt.Sprintf("document.querySelector(%q).click()", button))
	d.nextPage()
}

func (d *device) addTea() {
	d.t.Helper()
	d.want.Items++
	d.click("#add-tea")
}

// awaitServers waits until the given number of servers share six reloads. HAProxy takes a moment to find a server.
func (d *device) awaitServers(want int) {
	d.t.Helper()
	eventually(d.t, func() error {
		got := map[string]bool{}
		for range 6 {
			got[d.reload().Server] = true
		}
		if len(got) != want {
			return fmt.Errorf("the pages came from %v, want %d servers", got, want)
		}
		return nil
	})
}
