package casino

import (
	"fmt"
	"slices"
	"time"
)

// Table is the publicly visible state of a table.
type Table struct {
	Name   string `json:"name"`
	Step   int    `json:"step"`  // incremented on every change
	Round  int    `json:"round"` // incremented on every deal
	Seats  []Seat `json:"seats"`
	Dealer Hand   `json:"dealer"`
	Turn   *Turn  `json:"turn"` // nil between rounds

	// Until is the deadline after which the table advances on its own: it deals, ends the turn or frees the seats.
	Until   time.Time `json:"until"`
	DealtBy string    `json:"dealtBy"` // the server that dealt the last card
	House   int       `json:"house"`   // house winnings at this table; negative for a loss
}

// Seat is a player's position at a table.
type Seat struct {
	Player string `json:"player"` // player ID
	Name   string `json:"name"`
	Bet    int    `json:"bet"`    // for the next round
	Ready  bool   `json:"ready"`  // ready to start without waiting for other bets
	Hands  []Hand `json:"hands"`  // two after a split; kept after the round to show the result
	Missed int    `json:"missed"` // rounds without a bet
	Left   bool   `json:"left"`   // left mid-round

	due   int // unsettled chips owed to the player; negative if the player owes them
	needs int // minimum balance that covers the player's stakes, ignoring winnings
}

// stake moves chips from the player to the table. The balance must cover them up front: if winnings from the same move
// counted, only losing moves would be refused.
func (s *Seat) stake(chips int) {
	s.due -= chips
	s.needs = max(s.needs, -s.due)
}

// bets returns the chips that the seat has on the table.
func (s *Seat) bets() int {
	sum := s.Bet
	for _, hand := range s.Hands {
		if hand.Result == "" {
			sum += hand.Bet
		}
	}
	return sum
}

// Hand holds the dealer's cards, or a player's cards for one bet.
type Hand struct {
	Cards  []Card `json:"cards"`
	Total  int    `json:"total"`
	Bet    int    `json:"bet"`
	Result Result `json:"result"` // empty until the round has ended
	Paid   int    `json:"paid"`   // payout, including the stake
}

// Turn identifies the active hand.
type Turn struct {
	Player string `json:"player"`
	Hand   int    `json:"hand"`
	Moves  []Move `json:"moves"` // legal moves
}

// Move is a player's action on a hand.
type Move string

// Possible moves.
const (
	Hit    Move = "hit"    // take a card
	Stand  Move = "stand"  // take no more cards
	Double Move = "double" // double the bet and take exactly one more card
	Split  Move = "split"  // split a pair of equal value into two hands, each with the original bet
)

// Table limits.
const (
	MinBet   = 10 // bets are multiples of MinBet, so 3:2 payouts are integers
	MaxBet   = 500
	MaxSeats = 5

	betTime   = 15 * time.Second // from the first bet until the cards are dealt
	turnTime  = 20 * time.Second
	aloneTime = 30 * time.Minute // replaces turnTime for a player who keeps nobody waiting
	idleTime  = 2 * time.Minute  // a table without bets frees its seats after this long
	maxMissed = 2                // rounds a player may sit out before losing the seat
)

// Refusal is the error returned for an operation that breaks the rules. The operation has no effect.
type Refusal string

func (r Refusal) Error() string { return string(r) }

// game is the stored form of a table. Only the embedded Table is sent to clients, which must not see the shoe.
type game struct {
	Table
	Shoe []Card `json:"shoe"`

	now    time.Time // time and server of the current change
	server string
}

// seat returns the player's seat, or nil.
func (g *game) seat(player string) *Seat {
	for i := range g.Seats {
		if seat := &g.Seats[i]; seat.Player == player && !seat.Left {
			return seat
		}
	}
	return nil
}

func (g *game) join(player, name string) error {
	switch {
	case g.seat(player) != nil:
		return nil
	case len(g.Seats) == MaxSeats:
		return Refusal("this table is full")
	case g.Turn == nil && g.bets() == 0:
		g.Until = g.now.Add(idleTime)
	case g.Turn != nil && g.Until.Sub(g.now) > turnTime: // the active player is no longer alone
		g.Until = g.now.Add(turnTime)
	}
	g.Seats = append(g.Seats, Seat{Player: player, Name: name, Hands: []Hand{}})
	return nil
}

// leave refunds the bet on the next round. Hands in progress stand, and the seat is freed after the round.
func (g *game) leave(seat *Seat) {
	seat.due += seat.Bet
	seat.Bet, seat.Left = 0, true
	if g.Turn != nil && g.Turn.Player == seat.Player {
		g.next()
	}
}

// bet places or changes the bet for the next round.
func (g *game) bet(seat *Seat, chips int) error {
	if chips < MinBet || chips > MaxBet || chips%MinBet != 0 {
		return Refusal(fmt.Sprintf("a bet must be %d to %d chips, in steps of %d", MinBet, MaxBet, MinBet))
	}
	if g.Turn == nil && g.bets() == 0 {
		g.Until = g.now.Add(betTime)
	}
	seat.stake(chips - seat.Bet)
	seat.Bet = chips
	return nil
}

// start deals if all players are ready.
func (g *game) start(seat *Seat) error {
	if seat.Bet == 0 {
		return Refusal("place a bet first")
	}
	seat.Ready = true
	if g.Turn == nil && !slices.ContainsFunc(g.Seats, func(s Seat) bool { return !s.Ready }) {
		g.deal()
	}
	return nil
}

// deal starts a round. There is no hole card: the dealer draws the second card after the players have acted.
func (g *game) deal() {
	if len(g.Shoe) < decks*52/4 {
		g.Shoe = newShoe()
	}
	g.Round++
	g.Dealer = Hand{}
	g.draw(&g.Dealer)
	for i := range g.Seats {
		seat := &g.Seats[i]
		seat.Hands, seat.Missed = []Hand{}, seat.Missed+1
		if seat.Bet > 0 {
			seat.Hands, seat.Missed = []Hand{{Bet: seat.Bet}}, 0
			g.draw(&seat.Hands[0])
			g.draw(&seat.Hands[0])
		}
		seat.Bet, seat.Ready, seat.Left = 0, false, seat.Missed > maxMissed
	}
	g.next()
}

func (g *game) draw(hand *Hand) {
	if len(g.Shoe) == 0 {
		g.Shoe = newShoe()
	}
	hand.Cards = append(hand.Cards, g.Shoe[0])
	hand.Total = total(hand.Cards)
	g.Shoe, g.DealtBy = g.Shoe[1:], g.server
}

// play makes a move on the active hand.
func (g *game) play(seat *Seat, move Move) error {
	if g.Turn == nil || g.Turn.Player != seat.Player || !slices.Contains(g.Turn.Moves, move) {
		return Refusal(fmt.Sprintf("you cannot %s now", move))
	}
	hand := &seat.Hands[g.Turn.Hand]
	switch move {
	case Hit:
		g.draw(hand)
	case Double:
		seat.stake(hand.Bet)
		hand.Bet *= 2
		g.draw(hand)
	case Split:
		seat.stake(hand.Bet)
		seat.Hands = []Hand{{Bet: hand.Bet, Cards: hand.Cards[:1:1]}, {Bet: hand.Bet, Cards: hand.Cards[1:]}}
		g.draw(&seat.Hands[0])
		g.draw(&seat.Hands[1])
		hand = &seat.Hands[0]
	}
	if move == Stand || move == Double || hand.Total >= 21 {
		g.next()
	} else {
		g.giveTurn(seat, g.Turn.Hand)
	}
	return nil
}

func (g *game) giveTurn(seat *Seat, hand int) {
	g.Turn = &Turn{Player: seat.Player, Hand: hand, Moves: []Move{Hit, Stand}}
	if cards := seat.Hands[hand].Cards; len(cards) == 2 {
		g.Turn.Moves = append(g.Turn.Moves, Double)
		if cards[0].value() == cards[1].value() && len(seat.Hands) == 1 {
			g.Turn.Moves = append(g.Turn.Moves, Split)
		}
	}
	g.Until = g.now.Add(aloneTime)
	if slices.ContainsFunc(g.Seats, func(s Seat) bool { return s.Player != seat.Player && !s.Left }) {
		g.Until = g.now.Add(turnTime)
	}
}

// next passes the turn to the next hand that can take a card, or finishes the round if there is none.
func (g *game) next() {
	passed := g.Turn == nil
	for i := range g.Seats {
		seat := &g.Seats[i]
		for h, hand := range seat.Hands {
			if passed && !seat.Left && hand.Total < 21 {
				g.giveTurn(seat, h)
				return
			}
			passed = passed || seat.Player == g.Turn.Player && h == g.Turn.Hand
		}
	}
	g.finish()
}

// finish plays the dealer's hand and settles the bets. The dealer stands on all 17s, including soft 17.
func (g *game) finish() {
	for g.Dealer.Total < 17 {
		g.draw(&g.Dealer)
	}
	for i := range g.Seats {
		seat := &g.Seats[i]
		for h := range seat.Hands {
			hand := &seat.Hands[h]
			hand.Result = compare(hand.Cards, g.Dealer.Cards, len(seat.Hands) > 1)
			hand.Paid = hand.Result.pays(hand.Bet)
			seat.due += hand.Paid
			g.House += hand.Bet - hand.Paid
		}
	}
	g.Turn, g.Until = nil, g.now.Add(idleTime)
	if g.bets() > 0 {
		g.Until = g.now.Add(betTime)
	}
}

func (g *game) isLate() bool { return len(g.Seats) > 0 && g.now.After(g.Until) }

// advance moves the game forward if its deadline has passed.
func (g *game) advance() {
	switch {
	case !g.isLate():
	case g.Turn != nil:
		g.next()
	case g.bets() > 0:
		g.deal()
	default:
		g.Seats = []Seat{}
	}
}

// bets returns the total chips on the table.
func (g *game) bets() int {
	sum := 0
	for _, seat := range g.Seats {
		sum += seat.bets()
	}
	return sum
}
