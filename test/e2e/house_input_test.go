//go:build e2e

package e2e

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/chromedp/chromedp"

	"klatch/internal/testkit/testcluster"
)

// evaluate returns the value of a script.
func evaluate[T any](p player, script string) T {
	p.t.Helper()
	value, err := chromedp.Run(p.tab, chromedp.Evaluate[T](script))
	check(p.t, err)
	return value
}

// centerOf waits until an element is usable, and returns the position of its center.
func (p player) centerOf(selector string) (x, y float64) {
	p.t.Helper()
	p.act(selector, "window.box = element.getBoundingClientRect()")
	at := evaluate[[]float64](p, "[box.x + box.width / 2, box.y + box.height / 2]")
	return at[0], at[1]
}

// doubleClick clicks twice with the mouse. In between, it calls each function in redrawn.
func (p player) doubleClick(selector string, redrawn ...func()) {
	p.t.Helper()
	x, y := p.centerOf(selector)
	p.do("click "+selector, chromedp.MouseClickXY(x, y))
	for _, wait := range redrawn {
		wait()
	}
	p.do("click "+selector+" again", chromedp.MouseClickXY(x, y, chromedp.ClickCount(2)))
}

// sitDown opens the casino, and records the moves that the page sends.
func sitDown(t *testing.T, d *demoCluster, width int64) player {
	t.Helper()
	p := openBrowser(t)(d.Nonsticky)
	p.do("resize the window", chromedp.EmulateViewport(width, 900))
	p.act("main", `window.sent = []
		const send = fetch
		window.fetch = (path, options) => {
			if (path == "play") sent.push([options.body.get("do"), options.body.get("bet") ?? ""].join(" ").trim())
			return send(path, options)
		}`)
	return p
}

// waitForCards waits until a round has begun, and reports whether a blackjack has ended it at once.
func (p player) waitForCards() (over bool) {
	p.t.Helper()
	testcluster.Eventually(p.t, func() error {
		status := p.text("#status")
		over = strings.Contains(status, "The dealer has")
		if !over && !strings.Contains(status, "Your turn") {
			return fmt.Errorf("the status is %q, want cards", status)
		}
		return nil
	})
	return over
}

func TestCasinoCountsADoubleClickOnce(t *testing.T) {
	t.Parallel()
	for _, width := range []int64{narrowWindow, wideWindow} {
		t.Run(fmt.Sprint(width), func(t *testing.T) {
			p := sitDown(t, startDemo(t), width)
			p.doubleClick("#tables a:has(.card)", func() { p.waitFor("#status", "Place your bet") })
			const chip = `[data-bet="100"]`
			before, _ := p.centerOf(chip)
			p.doubleClick(chip, func() { p.waitFor("#status", "You bet 100") })
			if after, _ := p.centerOf(chip); after != before {
				t.Errorf("the bet has moved its chip from %.0f to %.0f", before, after)
			}
			p.doubleClick("[data-do=deal]", func() { p.waitForCards() })
			p.click("[data-do=leave]") // the page sends moves in order, so this one is the last
			want := []string{"join", "bet 100", "deal", "leave"}
			testcluster.Eventually(t, func() error {
				if got := evaluate[[]string](p, "sent"); !slices.Equal(got, want) {
					return fmt.Errorf("the page has sent %q, want %q", got, want)
				}
				return nil
			})
		})
	}
}

func TestCasinoKeepsTheFocus(t *testing.T) {
	t.Parallel()
	p := sitDown(t, startDemo(t), wideWindow)
	press := func(key string) { p.do("press "+key, chromedp.KeyEvent(key)) }
	wantFocus := func(selector string) {
		t.Helper()
		// A browser takes the focus from a hidden or disabled element when it draws the next frame.
		p.act("main", "window.drawn = false; requestAnimationFrame(() => requestAnimationFrame(() => drawn = true))")
		testcluster.Eventually(t, func() error {
			if !evaluate[bool](p, fmt.Sprintf("drawn && document.activeElement.matches(%q)", selector)) {
				focused := evaluate[string](p, "document.activeElement.cloneNode().outerHTML")
				return fmt.Errorf("the focus is on %s, want %s", focused, selector)
			}
			return nil
		})
	}
	enter := func(selector string) {
		p.act(selector, "") // focuses it
		press("\r")
	}

	p.act("#lobby", `location.hash = "100%"`) // a mistyped address
	p.act("#lobby", "window.old = true; location.reload()")
	p.act("#lobby", `if (window.old) throw Error("the page has not reloaded")`)
	enter("#tables a:has(.card)")
	p.waitFor("#status", "Place your bet")
	wantFocus("#table")
	for over := true; over; over = p.waitForCards() {
		enter(`[data-bet="10"]`)
		p.waitFor("#status", "You bet 10")
		wantFocus(`[data-bet="10"]`)
		enter("[data-do=deal]")
	}
	wantFocus("[data-do=deal]")
	newOperator(p, "", nil).shoot("casino")
	press("\t")
	wantFocus("[data-do=hit]")
	press("s")
	p.waitFor("#status", "The dealer has")
	wantFocus("[data-do=hit]")

	enter("#kill")
	p.waitFor("#outcome", "is down")
	wantFocus("#kill")
	enter("#add")
	p.waitFor("#outcome", "has joined")
	wantFocus("#add")
	enter("[data-do=leave]")
	wantFocus("#lobby")
}

func TestCasinoOpensATableAtItsTop(t *testing.T) {
	t.Parallel()
	p := sitDown(t, startDemo(t), narrowWindow)
	p.do("resize the window", chromedp.EmulateViewport(narrowWindow, 600))
	p.act("#tables li:last-child a:has(.card)", `if (scrollY == 0) throw Error("the lobby fits"); element.click()`)
	p.waitFor("#status", "Place your bet")
	if got := evaluate[float64](p, "scrollY"); got != 0 {
		t.Errorf("the table is scrolled down by %.0f pixels, want 0", got)
	}
}

func TestCasinoLeavesAFrozenServer(t *testing.T) {
	t.Parallel()
	d := startDemo(t)
	p := sitDown(t, d, wideWindow)
	p.click("#tables a:has(.card)")
	p.waitFor("#status", "Place your bet")
	p.act("main", `window.notices = ""
		const stale = document.querySelector("#stale")
		new MutationObserver(() => notices += stale.textContent).observe(stale, {childList: true})`)
	server := p.text("#dealt strong") // no card has been dealt, so it names the one that sends the tables
	for _, n := range d.Nodes {
		if n.Name == server {
			check(t, syscall.Kill(n.PID, syscall.SIGSTOP))
			t.Cleanup(func() { check(t, syscall.Kill(n.PID, syscall.SIGCONT)) })
		}
	}
	p.click(`[data-bet="50"]`)
	p.waitFor("#status", "You bet 50")
	if got := evaluate[string](p, "notices"); !strings.Contains(got, "out of date") || p.text("#stale") != "" {
		t.Errorf("the page has said %q, and says %q, want that it was out of date", got, p.text("#stale"))
	}
}
