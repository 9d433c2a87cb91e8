//go:build e2e

package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"klatch/internal/testkit/testcluster"
)

// player is a user's browser tab.
type player struct {
	t   *testing.T
	tab context.Context
}

// openBrowser starts Chromium. Each player gets a separate cookie jar.
func openBrowser(t *testing.T) (visit func(url string) player) {
	t.Helper()
	options := chromedp.WithAllocatorOptions(chromedp.ExecPath("chromium"), chromedp.NoSandbox,
		chromedp.StartTimeout(4*maxWait))
	browser, stop := chromedp.NewContext(t.Context(), options)
	t.Cleanup(stop)
	if err := chromedp.Do(browser); err != nil {
		t.Fatalf("start Chromium, which make tools installs: %v", err)
	}
	return func(url string) player {
		tab, stop := chromedp.NewContext(browser, chromedp.WithNewBrowserContext())
		t.Cleanup(stop)
		// The tab lives as long as the context of its first action, so that context must have no deadline.
		if err := chromedp.Do(tab); err != nil {
			t.Fatal(err)
		}
		p := player{t, tab}
		p.do("open the page", chromedp.Navigate(url))
		return p
	}
}

func (p player) do(what string, action chromedp.Action[chromedp.Void]) {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.tab, 2*maxWait)
	defer cancel()
	if err := chromedp.Do(ctx, action); err != nil {
		p.t.Fatalf("%s: %v; the page says %q", what, err, p.text("main"))
	}
}

// actOn is a script that runs statements on a selected element, or throws the reason why a user could not use it yet.
const actOn = `{
	if (document.readyState != "complete") throw Error("the page is loading")
	const element = document.querySelector(%q + ":not(:disabled, [aria-disabled=true])")
	if (!element) throw Error("it is missing or disabled")
	element.scrollIntoView({block: "center", behavior: "instant"})
	const onTop = box => element.contains(document.elementFromPoint(box.x + box.width / 2, box.y + box.height / 2))
	if (![...element.getClientRects()].some(onTop)) throw Error("it is hidden or covered")
	element.focus()
	%s
}`

// act waits until a user could use an element, then runs statements on it. A single script finds and uses the element.
// chromedp's selectors would take several calls, and their node IDs expire if the page loads or changes in between.
func (p player) act(selector, statements string) {
	p.t.Helper()
	testcluster.Eventually(p.t, func() error {
		ctx, cancel := context.WithTimeout(p.tab, maxWait)
		defer cancel()
		_, err := chromedp.Run(ctx, chromedp.Evaluate[chromedp.Void](fmt.Sprintf(actOn, selector, statements)))
		if err != nil {
			return fmt.Errorf("use %s: %w; the page says %q", selector, err, p.text("main"))
		}
		return nil
	})
}

func (p player) click(selector string) {
	p.t.Helper()
	p.act(selector, "element.click()")
}

func (p player) fill(selector, text string) {
	p.t.Helper()
	p.act(selector, fmt.Sprintf("element.value = %q", text))
}

// try clicks a button if it is currently enabled.
func (p player) try(selector string) {
	p.t.Helper()
	script := fmt.Sprintf("document.querySelector(%q).click()", selector)
	p.do("try "+selector, chromedp.Steps(chromedp.Evaluate[chromedp.Void](script)))
}

// text returns the text of an element, or "" if it is missing or the page is still loading.
func (p player) text(selector string) string {
	ctx, cancel := context.WithTimeout(p.tab, maxWait)
	defer cancel()
	script := fmt.Sprintf(`document.readyState == "complete" ? document.querySelector(%q).innerText : ""`, selector)
	text, _ := chromedp.Run(ctx, chromedp.Evaluate[string](script)) // the caller checks the text
	return text
}

// waitFor waits until an element's text contains want.
func (p player) waitFor(selector, want string) string {
	p.t.Helper()
	text := ""
	testcluster.Eventually(p.t, func() error {
		if text = p.text(selector); !strings.Contains(text, want) {
			return fmt.Errorf("%s is %q, want %q", selector, text, want)
		}
		return nil
	})
	return text
}

func (p player) chips() int {
	count, _ := strconv.Atoi(strings.NewReplacer(",", "", " chips", "").Replace(p.text("#purse")))
	return count
}

// The test is not parallel, because the dealer waits only some seconds for a bet or a move.
func TestCasinoRoundSurvivesKillOfDealer(t *testing.T) {
	d := startDemo(t)
	visit := openBrowser(t)
	ann, bob := visit(d.Nonsticky), visit(d.Nonsticky)
	players := []player{ann, bob}
	for _, p := range players {
		p.click("#tables a:has(.card)") // a new table shows cards too
		p.waitFor("#status", "Place your bet")
	}
	deal := func() {
		ann.click(`[data-bet="50"]`)
		bob.click(`[data-bet="100"]`)
		for _, p := range players {
			p.click("[data-do=deal]")
		}
		testcluster.Eventually(t, func() error {
			if status := ann.text("#status"); strings.Contains(status, "Waiting for the other bets") {
				return fmt.Errorf("the new round has not begun: %s", status)
			}
			if cards := ann.text("#dealer"); cards == "" || bob.text("#dealer") != cards {
				return errors.New("the players do not see the dealer's card")
			}
			return nil
		})
	}
	over := func() bool { return strings.Contains(ann.text("#status"), "The dealer has") }
	deal()
	for over() { // both had a blackjack
		deal()
	}

	killed := strings.TrimPrefix(ann.waitFor("#kill[aria-disabled=false]", "Pull the plug on "), "Pull the plug on ")
	ann.click("#kill")
	outcome := ann.waitFor("#outcome", "The game resumed after")
	if !strings.Contains(outcome, killed+" is down") || !strings.Contains(outcome, "2,000 chips are accounted for") {
		t.Errorf("after the kill the page says %q", outcome)
	}
	t.Log(outcome)
	ann.waitFor("#moves", "bet 50")
	testcluster.Eventually(t, func() error {
		for _, p := range players {
			p.try("[data-do=hit]")
		}
		if !over() {
			return fmt.Errorf("the round goes on: %q", ann.text("#status"))
		}
		return nil
	})
	bob.waitFor("#status", "The dealer has")
	if dealer := ann.text("#dealt strong"); dealer == killed {
		t.Errorf("%s dealt after its death", dealer)
	}

	var chips struct{ Issued, Players, Bets, House int }
	if err := json.Unmarshal(send(t, http.MethodGet, d.Nonsticky+"/chips", "", ok).body, &chips); err != nil {
		t.Fatal(err)
	}
	if chips.Issued != 2000 || chips.Bets != 0 || chips.Players+chips.House != chips.Issued ||
		ann.chips()+bob.chips() != chips.Players {
		t.Errorf("the chips are %+v, and the players see %d and %d", chips, ann.chips(), bob.chips())
	}

	ann.click("#add")
	ann.waitFor("#outcome", killed+" has joined")
}

func TestDemoConsoleAdviceCanBeFollowed(t *testing.T) {
	t.Parallel()
	d := startDemo(t)
	visit := openBrowser(t)
	casino := visit(d.Nonsticky)
	casino.waitFor("#console", "console")
	link, err := chromedp.Run(casino.tab, chromedp.Evaluate[string](`document.querySelector("#console").href`))
	if err != nil {
		t.Fatal(err)
	}
	console := visit(link)
	console.waitFor("h1", "All is well")
	console.waitFor(".here", "n1")

	// The console finds the session of the new player.
	casino.waitFor("#purse", "chips")
	name := casino.text("#name")
	o := newOperator(console, strings.TrimPrefix(d.Admin, "http://"), nil)
	o.navigate("/sessions", "Sessions")
	o.submit("user", name)
	o.waitFor("h1", "Sessions of "+name)
	o.waitFor("#list tbody", name)
	o.shoot("demo-player")
	o.open("/")
	// The page notices the loss of its node only once its event stream is open. An update restores the heading.
	const clearHeading = `document.querySelector("h1").textContent = ""`
	console.do("clear the heading", chromedp.Steps(chromedp.Evaluate[chromedp.Void](clearHeading)))
	console.waitFor("h1", "All is well")

	d.run(t, "kill", "n1")
	console.waitFor("h1", "n1 has failed")
	console.waitFor(".here", "n2")
	console.waitFor(".problems", "start it again")
	casino.click("#add")
	casino.waitFor("#outcome", "n1 has joined")
	console.waitFor("h1", "All is well")
}
