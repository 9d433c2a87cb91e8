package casino

import (
	"slices"
	"testing"
	"time"
)

// newGame returns a table whose players have bet 10 chips each and whose shoe starts with the given cards.
func newGame(t *testing.T, shoe string, players ...string) *game {
	t.Helper()
	g := &game{Shoe: append(cards(shoe), newShoe()...), now: time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)}
	for _, player := range players {
		if err := g.join(player, player); err != nil {
			t.Fatal(err)
		}
		if err := g.bet(g.seat(player), 10); err != nil {
			t.Fatal(err)
		}
	}
	return g
}

// start marks all players as ready.
func start(t *testing.T, g *game) {
	t.Helper()
	for i := range g.Seats {
		if err := g.start(&g.Seats[i]); err != nil {
			t.Fatal(err)
		}
	}
}

// dues returns each seat's net winnings.
func (g *game) dues() (chips []int) {
	for _, seat := range g.Seats {
		chips = append(chips, seat.due)
	}
	return chips
}

func TestMoves(t *testing.T) {
	for _, test := range []struct {
		name, shoe string // the dealer's first card, the player's two, then subsequent draws
		moves      []Move
		pays       int // net of the bet of 10
	}{
		{"a blackjack needs no move", "9 A K 8", nil, 15},
		{"hit until 21", "9 5 6 10 8", []Move{Hit}, 10},
		{"hit too often", "9 10 6 K 8", []Move{Hit}, -10},
		{"stand", "9 10 9 8", []Move{Stand}, 10},
		{"double and win", "9 5 6 10 8", []Move{Double}, 20},
		{"double and lose", "9 5 6 2 8", []Move{Double}, -20},
		{"split, win one hand and lose the other", "9 8 8 10 K 10 8", []Move{Split, Hit, Stand}, 0},
		{"split and double", "9 8 8 3 10 10 9", []Move{Split, Double, Stand}, 20},
		{"split aces: 21 is no blackjack", "9 A A K K 10", []Move{Split}, 20},
		{"the dealer stands on a soft 17", "6 10 8 A", []Move{Stand}, 10},
		{"the dealer takes a card with 16", "6 10 2 10 K", []Move{Stand}, 10},
	} {
		t.Run(test.name, func(t *testing.T) {
			g := newGame(t, test.shoe, "ann")
			start(t, g)
			for _, move := range test.moves {
				if err := g.play(g.seat("ann"), move); err != nil {
					t.Fatal(err)
				}
			}
			if g.Turn != nil || g.seat("ann").due != test.pays || g.House != -test.pays || g.bets() != 0 {
				t.Errorf("ann got %d, the house %d, %+v", g.seat("ann").due, g.House, g.Table)
			}
		})
	}
}

func TestGameRefusesIllegalMoves(t *testing.T) {
	g := newGame(t, "9 10 6 10 5 2", "ann", "ben")
	if err := g.play(g.seat("ann"), Hit); err == nil {
		t.Error("play(Hit) before the deal succeeded, want a refusal")
	}
	start(t, g)
	if err := g.play(g.seat("ben"), Hit); err == nil {
		t.Error("play(Hit) out of turn succeeded, want a refusal")
	}
	if err := g.play(g.seat("ann"), Split); err == nil {
		t.Error("play(Split) on 10 and 6 succeeded, want a refusal")
	}
	if err := g.play(g.seat("ann"), Hit); err != nil {
		t.Error(err)
	}
	if err := g.play(g.seat("ann"), Double); err == nil {
		t.Error("play(Double) on three cards succeeded, want a refusal")
	}
	for _, bet := range []int{-10, 0, 5, 15, MaxBet + 10} {
		if err := g.bet(g.seat("ann"), bet); err == nil {
			t.Errorf("bet(%d) succeeded, want a refusal", bet)
		}
	}
}

func TestGameAdvancesOnTimeout(t *testing.T) {
	g := newGame(t, "9 10 9 10 8 8", "ann", "ben")
	wait := func(d time.Duration) { g.now = g.now.Add(d + 1); g.advance() }
	wait(betTime)
	if g.Turn == nil || g.Turn.Player != "ann" {
		t.Fatalf("no cards after the time for bets: %+v", g.Table)
	}
	wait(turnTime)
	if g.Turn == nil || g.Turn.Player != "ben" {
		t.Fatalf("the turn did not end: %+v", g.Table)
	}
	wait(turnTime)
	if dues := g.dues(); g.Turn != nil || !slices.Equal(dues, []int{10, 10}) {
		t.Fatalf("the round did not end: %+v, %v", g.Table, dues)
	}
	wait(idleTime)
	if g.seat("ann") != nil || g.seat("ben") != nil {
		t.Errorf("the seats are not free: %+v", g.Table)
	}
}

// The demo invites the player to look at the console in the middle of a hand.
func TestHandWaitsUntilAnotherPlayerJoins(t *testing.T) {
	g := newGame(t, "9 2 3", "ann")
	wait := func(d time.Duration) {
		g.now = g.now.Add(d)
		g.advance()
	}
	start(t, g)
	wait(10 * time.Minute)
	if err := g.join("ben", "ben"); err != nil {
		t.Fatal(err)
	}
	wait(turnTime)
	if g.Turn == nil {
		t.Fatalf("table = %+v, want ann's turn", g.Table)
	}
	wait(time.Second)
	if g.Turn != nil {
		t.Errorf("Turn = %+v, want none after ben has waited for %v", g.Turn, turnTime)
	}
}

func TestLeaveDuringRound(t *testing.T) {
	g := newGame(t, "9 10 9 10 7 8", "ann", "ben")
	start(t, g)
	g.leave(g.seat("ann"))
	if g.Turn.Player != "ben" {
		t.Fatalf("Turn = %+v, want ben's", g.Turn)
	}
	g.leave(g.seat("ben"))
	if dues := g.dues(); g.Turn != nil || !slices.Equal(dues, []int{10, 0}) {
		t.Errorf("ann must win and ben get his bet back: %+v, %v", g.Table, dues)
	}
}

func TestDealUnseatsIdlePlayer(t *testing.T) {
	g := newGame(t, "", "ann", "ben")
	for round := range maxMissed + 1 {
		if g.seat("ben") == nil {
			t.Fatalf("ben lost the seat after %d rounds", round)
		}
		g.Seats[1].Bet = 0
		if err := g.bet(g.seat("ann"), 10); err != nil {
			t.Fatal(err)
		}
		for ann := g.seat("ann"); ann.Bet > 0 || g.Turn != nil; g.advance() {
			g.now = g.Until.Add(1)
		}
	}
	if g.seat("ben") != nil {
		t.Error("ben has kept the seat")
	}
}
