package casino

import (
	"maps"
	"slices"
	"strings"
	"testing"
)

// cards builds a hand from ranks such as "A 10 K".
func cards(ranks string) []Card {
	var cards []Card
	for _, rank := range strings.Fields(ranks) {
		cards = append(cards, Card(rank+"♠"))
	}
	return cards
}

func TestTotal(t *testing.T) {
	for hand, want := range map[string]int{
		"": 0, "2 3": 5, "10 J Q": 30, "A K": 21, "A A": 12, "A 6": 17,
		"A 6 10": 17, "A A 9": 21, "A A A 8": 21, "5 A 5 A": 12, "9 2 A": 12,
	} {
		if got := total(cards(hand)); got != want {
			t.Errorf("%q is worth %d, want %d", hand, got, want)
		}
	}
}

func TestResults(t *testing.T) {
	for _, test := range []struct {
		player, dealer string
		split          bool
		want           Result
		pays           int // for a bet of 10
	}{
		{"A K", "10 9", false, Blackjack, 25},
		{"A K", "A J", false, Push, 10},
		{"A K", "7 7 7", false, Blackjack, 25},
		{"A K", "7 7 7", true, Push, 10}, // after a split it is only 21
		{"A K", "10 9", true, Win, 20},
		{"7 7 7", "A K", false, Lose, 0},
		{"A K", "A K", true, Lose, 0},
		{"10 9", "10 8", false, Win, 20},
		{"10 9", "10 9", false, Push, 10},
		{"10 8", "10 9", false, Lose, 0},
		{"2 3", "10 6 10", false, Win, 20},
		{"10 6 10", "10 6 10", false, Lose, 0}, // the player busts first
	} {
		got := compare(cards(test.player), cards(test.dealer), test.split)
		if got != test.want || got.pays(10) != test.pays {
			t.Errorf("%s against %s: %s pays %d, want %s and %d",
				test.player, test.dealer, got, got.pays(10), test.want, test.pays)
		}
	}
}

func TestNewShoeIsCompleteAndShuffled(t *testing.T) {
	count := map[Card]int{}
	for _, card := range newShoe() {
		count[card]++
	}
	different := slices.Collect(maps.Values(count))
	if len(different) != 52 || slices.Min(different) != decks || slices.Max(different) != decks {
		t.Errorf("card counts = %v, want each of 52 cards once per deck", count)
	}
	if slices.Equal(newShoe(), newShoe()) {
		t.Error("two shoes have the same order")
	}
}
