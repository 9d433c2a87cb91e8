package house

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"klatch/internal/demo/casino"
)

const (
	gamblerPause = 20 * time.Millisecond
	prize        = 10 // also the minimum bet
)

// gambler wins chips and places bets while a server is killed.
type gambler struct {
	client
	won        int
	operations int
}

// join creates the player and seats it at a new table.
func (g *gambler) join(ctx context.Context) error {
	return errors.Join(
		g.operate(ctx, "savePlayer", `"id":"gambler","name":"Gambler","balance":0`),
		g.operate(ctx, "createTable", `"name":"blackjack"`),
		g.operate(ctx, "joinTable", `"playerID":"gambler","tableName":"blackjack"`),
	)
}

// operate applies an idempotent operation.
func (g *gambler) operate(ctx context.Context, method, arguments string) error {
	g.operations++
	r, err := g.call(ctx, method, fmt.Sprintf(`{"uid":"gambler","oid":"%d",%s}`, g.operations, arguments))
	if r.status == http.StatusConflict {
		return nil // the casino refuses bets during a round
	}
	return err
}

// play wins a prize and places a bet.
func (g *gambler) play(ctx context.Context, _, round int) error {
	g.won += prize
	return errors.Join(
		g.operate(ctx, "adjustBalance", fmt.Sprint(`"playerID":"gambler","adjust":`, prize)),
		g.operate(ctx, "placeBet", fmt.Sprint(`"playerID":"gambler","bet":`, prize*(1+round%2))),
	)
}

// chipsOff returns the number of chips that are missing, or were issued twice or not at all.
func (g *gambler) chipsOff(ctx context.Context) (int, error) {
	var chips casino.Chips
	r, err := g.call(ctx, "chips", "{}")
	if err == nil {
		err = json.Unmarshal(r.body, &chips)
	}
	surplus := chips.Issued - guestBalance - g.won
	return max(chips.Missing, -chips.Missing) + max(surplus, -surplus), err
}
