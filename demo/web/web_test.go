package web

import (
	"bufio"
	"encoding/json"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"net/url"
	"strconv"
	"strings"
	"testing"

	"klatch"
)

// visitor simulates a browser with the page open.
type visitor struct {
	t      *testing.T
	site   string
	client http.Client
	events *bufio.Scanner
}

func visit(t *testing.T, site string) *visitor {
	t.Helper()
	jar, err := cookiejar.New(nil)
	if err != nil {
		t.Fatal(err)
	}
	v := &visitor{t: t, site: site, client: http.Client{Jar: jar}}
	stream, err := v.client.Get(site + "/events")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { stream.Body.Close() })
	v.events = bufio.NewScanner(stream.Body)
	return v
}

// until returns the first update that satisfies condition.
func (v *visitor) until(condition func(update) bool) update {
	v.t.Helper()
	for v.events.Scan() {
		data, found := strings.CutPrefix(v.events.Text(), "data: ")
		if !found {
			continue
		}
		var n update
		if err := json.Unmarshal([]byte(data), &n); err != nil {
			v.t.Fatal(err)
		}
		if condition(n) {
			return n
		}
	}
	v.t.Fatal("event stream closed before the expected update")
	return update{}
}

// play sends an action and returns the response status.
func (v *visitor) play(oid, do string, more ...string) int {
	v.t.Helper()
	form := url.Values{"oid": {oid}, "do": {do}, "table": {"Lisbon"}}
	if len(more) > 0 {
		form.Set("bet", more[0])
	}
	response, err := v.client.PostForm(v.site+"/play", form)
	if err != nil {
		v.t.Fatal(err)
	}
	response.Body.Close()
	return response.StatusCode
}

func open(t *testing.T) string {
	t.Helper()
	node, err := klatch.Open(klatch.Config{Store: "memory:"})
	if err != nil {
		t.Fatal(err)
	}
	server := httptest.NewServer(Handler(node, nil))
	t.Cleanup(func() {
		server.CloseClientConnections()
		server.Close()
		if err := node.Close(); err != nil {
			t.Error(err)
		}
	})
	return server.URL
}

func TestEventsShowOtherPlayers(t *testing.T) {
	site := open(t)
	ann, bob := visit(t, site), visit(t, site)
	first := ann.until(func(update) bool { return true })
	if first.Name == "" || first.Chips != gift || len(first.Tables) != 3 || first.Demo {
		t.Fatalf("first update = %+v, want a name, the starting balance and 3 tables", first)
	}
	for range 2 { // retry as if the responses were lost
		if status := ann.play("1", "join"); status != http.StatusNoContent {
			t.Fatalf("join: status %d", status)
		}
		if status := ann.play("2", "bet", "50"); status != http.StatusNoContent {
			t.Fatalf("bet: status %d", status)
		}
	}
	if now := ann.until(func(n update) bool { return n.Chips != gift }); now.Chips != gift-50 {
		t.Errorf("after a bet of 50 the player has %d chips", now.Chips)
	}
	bob.until(func(n update) bool { return len(n.Tables[0].Seats) == 1 && n.Tables[0].Seats[0].Bet == 50 })
	if status := bob.play("1", "hit"); status != http.StatusConflict {
		t.Errorf("a move without a seat: status %d", status)
	}
}

func TestPlayRejectsCrossSiteRequests(t *testing.T) {
	site := open(t)
	request, err := http.NewRequest(http.MethodPost, site+"/play", strings.NewReader("do=join&table=Lisbon&oid=1"))
	if err != nil {
		t.Fatal(err)
	}
	request.Header.Set("Sec-Fetch-Site", "cross-site")
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	response.Body.Close()
	if response.StatusCode != http.StatusForbidden {
		t.Errorf("cross-site POST /play = %d, want 403", response.StatusCode)
	}
}

func TestHandlerHidesControlsOutsideDemo(t *testing.T) {
	response, err := http.Get(open(t) + "/nodes")
	if err != nil {
		t.Fatal(err)
	}
	response.Body.Close()
	if response.StatusCode != http.StatusNotFound {
		t.Errorf("GET /nodes outside the demo = %d, want 404", response.StatusCode)
	}
}

func TestPlayRefusesRefillWhilePlayerHasChips(t *testing.T) {
	ann := visit(t, open(t))
	ann.until(func(update) bool { return true })
	if got := ann.play("1", "refill"); got != http.StatusConflict {
		t.Errorf("refill with %d chips: status %d, want %d", gift, got, http.StatusConflict)
	}
}

func TestSessionKeepsLatestMovesOnce(t *testing.T) {
	ann := visit(t, open(t))
	ann.play("join", "join")
	for i := range maxMoves + 1 {
		bet := strconv.Itoa(10 * (i + 1))
		ann.play(bet, "bet", bet)
		ann.play(bet, "bet", bet) // as if the response was lost
	}
	ann.play("refused", "refill")
	response, err := ann.client.Get(ann.site + "/session")
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	var got sessionView
	if err := json.NewDecoder(response.Body).Decode(&got); err != nil {
		t.Fatal(err)
	}
	if want := (move{"20", "bet 20", got.Server}); len(got.Moves) != maxMoves || got.Moves[0] != want {
		t.Errorf("moves = %v, want %d, starting with %v", got.Moves, maxMoves, want)
	}
}
