package casino

import (
	"errors"
	"fmt"
	"net/http/httptest"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"klatch"
)

// tester calls a casino over HTTP, with a fresh oid for each operation.
type tester struct {
	*testing.T
	casino     *Casino
	address    string
	operations int
}

func open(t *testing.T) *tester {
	t.Helper()
	node, err := klatch.Open(klatch.Config{Store: "memory:"})
	if err != nil {
		t.Fatal(err)
	}
	c := New(node)
	server := httptest.NewServer(c.Handler())
	t.Cleanup(func() {
		server.Close()
		if err := node.Close(); err != nil {
			t.Error(err)
		}
	})
	return &tester{T: t, casino: c, address: strings.TrimPrefix(server.URL, "http://")}
}

// do sends an operation twice as client "web" and checks that both results match.
func (t *tester) do(method string, a arguments) error {
	t.Helper()
	t.operations++
	a.Operation = Operation{UID: "web", OID: fmt.Sprint(t.operations)}
	_, err := call[any](t.address, method, a)
	_, again := call[any](t.address, method, a)
	if again != err && (again == nil || err == nil || again.Error() != err.Error()) {
		t.Errorf("%s: first %v, then %v", method, err, again)
	}
	return err
}

func (t *tester) must(method string, a arguments) {
	t.Helper()
	if err := t.do(method, a); err != nil {
		t.Fatalf("%s: %v", method, err)
	}
}

// expect calls a read-only method and checks that it returns want.
func expect[T comparable](t *tester, method string, a arguments, want T) {
	t.Helper()
	if got, err := call[T](t.address, method, a); got != want || err != nil {
		t.Errorf("%s: %v, %v, want %v", method, got, err, want)
	}
}

// stack rigs a table by modifying its stored state.
func (t *tester) stack(table string, change func(*game)) {
	t.Helper()
	err := t.casino.node.Documents().Transact(t.Context(), func(tx *klatch.Tx) error {
		g, err := decode[game](tx.Get(tableID(table)))
		if err != nil {
			return err
		}
		change(&g)
		return put(tx, tableID(table), g)
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestHandlerPlaysFullRound(t *testing.T) {
	c := open(t)
	ann, paris := arguments{PlayerID: "ann", TableName: "Paris"}, arguments{TableName: "Paris"}
	c.must("savePlayer", arguments{ID: "ann", Name: "Ann", Balance: 100})
	c.must("createTable", arguments{Name: "Paris"})
	c.must("joinTable", ann)
	c.stack("Paris", func(g *game) { g.Shoe = append(cards("9 5 6 7 8"), newShoe()...) })
	c.must("placeBet", arguments{PlayerID: "ann", Bet: 10})
	expect(c, "readBalance", ann, 90)
	expect(c, "chips", arguments{}, Chips{Issued: 100, Players: 90, Bets: 10})
	c.must("startGame", ann)
	c.must("dealPlayer", ann)
	expect(c, "lastDealtCard", ann, "7♠")
	expect(c, "lastDealtDealerCard", paris, "9♠")
	c.must("dealDealer", paris)
	expect(c, "lastDealtDealerCard", paris, "8♠")
	expect(c, "readBalance", ann, 110)
	expect(c, "chips", arguments{}, Chips{Issued: 100, Players: 110, House: -10})
	c.must("adjustBalance", arguments{PlayerID: "ann", Adjust: -50})
	expect(c, "chips", arguments{}, Chips{Issued: 50, Players: 60, House: -10})
	expect(c, "getPlayerName", arguments{ID: "ann"}, "Ann")
	expect(c, "getTableName", arguments{Operation: Operation{UID: "web"}}, "Paris")
}

func TestRefusalHasNoEffect(t *testing.T) {
	c := open(t)
	c.must("savePlayer", arguments{ID: "ann", Name: "Ann", Balance: 15})
	c.must("createTable", arguments{Name: "Paris"})
	c.must("joinTable", arguments{PlayerID: "ann", TableName: "Paris"})
	c.must("placeBet", arguments{PlayerID: "ann", Bet: 10})
	before, err := c.casino.Table(t.Context(), "Paris")
	if err != nil {
		t.Fatal(err)
	}
	for method, a := range map[string]arguments{
		"placeBet":      {PlayerID: "ann", Bet: 20}, // she has only 15, including the first bet
		"startGame":     {PlayerID: "ann", TableName: "Rome"},
		"joinTable":     {PlayerID: "ann", TableName: "Rome"},
		"dealPlayer":    {PlayerID: "ann"},
		"dealDealer":    {TableName: "Rome"},
		"leaveTable":    {PlayerID: "ben"},
		"adjustBalance": {PlayerID: "ann", Adjust: -10},
		"savePlayer":    {ID: "ben", Name: "Ben", Balance: -10},
		"createTable":   {},
	} {
		if refusal := Refusal(""); !errors.As(c.do(method, a), &refusal) {
			t.Errorf("%s was not refused", method)
		}
	}
	if after, err := c.casino.Table(t.Context(), "Paris"); after.Step != before.Step || err != nil {
		t.Errorf("Table() = %+v, %v; want it unchanged", after, err)
	}
	expect(c, "chips", arguments{}, Chips{Issued: 15, Players: 5, Bets: 10})
}

func TestJoinTableRefundsPreviousBet(t *testing.T) {
	c := open(t)
	c.must("savePlayer", arguments{ID: "ann", Name: "Ann", Balance: 100})
	for _, table := range []string{"Paris", "Rome"} {
		c.must("createTable", arguments{Name: table})
		c.must("joinTable", arguments{PlayerID: "ann", TableName: table})
		c.must("placeBet", arguments{PlayerID: "ann", Bet: 30})
	}
	if paris, err := c.casino.Table(t.Context(), "Paris"); len(paris.Seats) != 0 || err != nil {
		t.Errorf("Table(Paris) = %+v, %v; want no seats", paris, err)
	}
	expect(c, "chips", arguments{}, Chips{Issued: 100, Players: 70, Bets: 30})
}

func TestTableAdvancesAfterDeadline(t *testing.T) {
	c := open(t)
	c.must("savePlayer", arguments{ID: "ann", Name: "Ann", Balance: 100})
	c.must("createTable", arguments{Name: "Paris"})
	c.must("joinTable", arguments{PlayerID: "ann", TableName: "Paris"})
	c.must("placeBet", arguments{PlayerID: "ann", Bet: 10})
	c.stack("Paris", func(g *game) {
		g.Shoe = append(cards("9 10 9 10"), newShoe()...)
		g.Until = time.Now().Add(-time.Second)
	})
	table, err := c.casino.Table(t.Context(), "Paris")
	if err != nil || table.Turn == nil || table.DealtBy != c.casino.node.Name() || time.Until(table.Until) <= 0 {
		t.Fatalf("Table() after the betting deadline = %+v, %v; want a round dealt by this node", table, err)
	}
	c.stack("Paris", func(g *game) { g.Until = time.Now().Add(-time.Second) })
	if table, err = c.casino.Table(t.Context(), "Paris"); err != nil || table.Turn != nil {
		t.Errorf("Table() after the turn deadline = %+v, %v; want the round finished", table, err)
	}
	expect(c, "readBalance", arguments{PlayerID: "ann"}, 100) // 19 against 19
}

func TestOpenAPIHasAllMethods(t *testing.T) {
	file, err := os.ReadFile("openapi.yaml")
	if err != nil {
		t.Fatal(err)
	}
	var api struct{ Paths map[string]any }
	if err := yaml.Unmarshal(file, &api); err != nil {
		t.Fatal(err)
	}
	source, err := os.ReadFile("http.go")
	if err != nil {
		t.Fatal(err)
	}
	methods := regexp.MustCompile(`"(/\w+)"`).FindAllSubmatch(source, -1)
	for _, method := range methods {
		if api.Paths[string(method[1])] == nil {
			t.Errorf("openapi.yaml has no %s", method[1])
		}
	}
	if len(methods) != len(api.Paths) {
		t.Errorf("%d methods, but openapi.yaml has %d", len(methods), len(api.Paths))
	}
}
