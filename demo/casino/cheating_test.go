package casino

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
)

// seat creates the player ann and the table Paris, whose shoe starts with the given cards, and seats her there.
func (t *tester) seat(balance int, shoe string) {
	t.Helper()
	t.must("savePlayer", arguments{ID: "ann", Name: "Ann", Balance: balance})
	t.must("createTable", arguments{Name: "Paris"})
	t.must("joinTable", arguments{PlayerID: "ann", TableName: "Paris"})
	t.stack("Paris", func(g *game) { g.Shoe = append(cards(shoe), newShoe()...) })
}

func isRefusal(err error) bool {
	var refusal Refusal
	return errors.As(err, &refusal)
}

func TestRefillSucceedsOnceWhenRaced(t *testing.T) {
	c := open(t)
	c.seat(MinBet-5, "")
	var granted atomic.Int32
	var requests sync.WaitGroup
	for i := range 20 {
		requests.Go(func() {
			err := c.casino.Refill(t.Context(), Operation{UID: "ann", OID: fmt.Sprint(i)}, "ann", 1000)
			if err == nil {
				granted.Add(1)
			} else if !isRefusal(err) {
				t.Errorf("Refill() = %v, want nil or a refusal", err)
			}
		})
	}
	requests.Wait()
	if got := granted.Load(); got != 1 {
		t.Errorf("%d of 20 parallel refills succeeded, want 1", got)
	}
	expect(c, "chips", arguments{}, Chips{Issued: 1005, Players: 1005})
}

func TestRefillCountsChipsOnTables(t *testing.T) {
	c := open(t)
	refill := func() error { return c.casino.Refill(t.Context(), Operation{UID: "ann", OID: "refill"}, "ann", 1000) }
	refused := func(when string) {
		t.Helper()
		if err := refill(); !isRefusal(err) {
			t.Fatalf("Refill() %s = %v, want a refusal", when, err)
		}
	}
	c.seat(10, "10 10 6 10 6 10") // ann and ben both have 16, and the dealer gets 20
	c.must("savePlayer", arguments{ID: "ben", Name: "Ben", Balance: 10})
	c.must("joinTable", arguments{PlayerID: "ben", TableName: "Paris"})
	for _, player := range []string{"ann", "ben"} {
		c.must("placeBet", arguments{PlayerID: player, Bet: 10})
	}
	refused("with a bet that she can take back")
	for _, player := range []string{"ann", "ben"} {
		c.must("startGame", arguments{PlayerID: player, TableName: "Paris"})
	}
	refused("during her hand")
	c.must("createTable", arguments{Name: "Rome"})
	c.must("joinTable", arguments{PlayerID: "ann", TableName: "Rome"})
	refused("with an unsettled hand at a table that she left")
	c.must("play", arguments{PlayerID: "ben", Move: Stand})
	if err := refill(); err != nil {
		t.Errorf("Refill() after she lost everything = %v, want nil", err)
	}
}

// If winnings could pay for the stake, a player without chips could double at no risk: only a loss would be refused.
func TestPlayRefusesUncoveredStake(t *testing.T) {
	for _, test := range []struct {
		name, shoe string
		move       Move
	}{
		{"double that would win", "9 5 6 10 8", Double},
		{"double that would tie", "9 5 6 6 8", Double},
		{"double that would lose", "9 5 6 2 8", Double},
		{"split that would win at once", "9 A A K K 10", Split},
	} {
		t.Run(test.name, func(t *testing.T) {
			c := open(t)
			c.seat(10, test.shoe)
			c.must("placeBet", arguments{PlayerID: "ann", Bet: 10})
			c.must("startGame", arguments{PlayerID: "ann", TableName: "Paris"})
			if err := c.do("play", arguments{PlayerID: "ann", Move: test.move}); !isRefusal(err) {
				t.Errorf("%s with a balance of 0 = %v, want a refusal", test.move, err)
			}
			expect(c, "chips", arguments{}, Chips{Issued: 10, Bets: 10})
		})
	}
}

func TestPlayAcceptsExactlyCoveredStake(t *testing.T) {
	c := open(t)
	c.seat(20, "9 5 6 10 8")
	c.must("placeBet", arguments{PlayerID: "ann", Bet: 10})
	c.must("startGame", arguments{PlayerID: "ann", TableName: "Paris"})
	c.must("play", arguments{PlayerID: "ann", Move: Double})
	expect(c, "chips", arguments{}, Chips{Issued: 20, Players: 40, House: -20})
}
