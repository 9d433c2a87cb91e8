package casino

import (
	"crypto/rand"
	random "math/rand/v2"
	"slices"
	"strconv"
	"strings"
)

// Card is a playing card: its rank and its suit, such as "A♠" or "10♥".
type Card string

// value returns the card's point value, counting an ace as 1.
func (c Card) value() int {
	switch rank := strings.TrimRight(string(c), "♠♥♦♣"); rank {
	case "A":
		return 1
	case "J", "Q", "K":
		return 10
	default:
		number, _ := strconv.Atoi(rank)
		return number
	}
}

// decks is the number of decks in a shoe.
const decks = 6

// newShoe returns a full shoe, shuffled with a cryptographically secure generator.
func newShoe() []Card {
	var shoe []Card
	for range decks {
		for _, suit := range []string{"♠", "♥", "♦", "♣"} {
			for _, rank := range strings.Fields("A 2 3 4 5 6 7 8 9 10 J Q K") {
				shoe = append(shoe, Card(rank+suit))
			}
		}
	}
	var seed [32]byte
	_, _ = rand.Read(seed[:]) // never fails
	random.New(random.NewChaCha8(seed)).Shuffle(len(shoe), func(i, j int) { shoe[i], shoe[j] = shoe[j], shoe[i] })
	return shoe
}

// total returns the value of a hand. One ace counts as 11 unless that would bust the hand.
func total(cards []Card) int {
	sum := 0
	for _, card := range cards {
		sum += card.value()
	}
	if sum <= 11 && slices.ContainsFunc(cards, func(c Card) bool { return c.value() == 1 }) {
		sum += 10
	}
	return sum
}

// isBlackjack reports whether cards is a two-card 21.
func isBlackjack(cards []Card) bool { return len(cards) == 2 && total(cards) == 21 }

// Result is the outcome of a hand.
type Result string

// Possible results.
const (
	Blackjack Result = "blackjack" // pays 3:2
	Win       Result = "win"       // pays 1:1
	Push      Result = "push"      // returns the bet
	Lose      Result = "lose"
)

// compare returns the result of a player's hand. A two-card 21 after a split is not a blackjack.
func compare(player, dealer []Card, split bool) Result {
	mine, others := total(player), total(dealer)
	natural := isBlackjack(player) && !split
	switch {
	case mine > 21:
		return Lose
	case natural && isBlackjack(dealer):
		return Push
	case natural:
		return Blackjack
	case isBlackjack(dealer):
		return Lose
	case others > 21 || mine > others:
		return Win
	case mine == others:
		return Push
	}
	return Lose
}

// pays returns the payout for a bet, including the stake.
func (r Result) pays(bet int) int {
	switch r {
	case Blackjack:
		return bet + bet*3/2
	case Win:
		return 2 * bet
	case Push:
		return bet
	}
	return 0
}
