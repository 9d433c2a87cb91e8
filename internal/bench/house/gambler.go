package house

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"klatch/internal/demo/casino"
	"klatch/internal/sys/clock"
)

// A gambler wins chips and places bets while a server is killed. It repeats each operation until it has an answer.
type gambler struct {
	client *client
	issued int // the chips that the casino should have issued
	number int // of the last operation
}

const (
	gamblerPause = 20 * time.Millisecond
	prize        = 10 // also the lowest bet
)

// startGambler opens a table for a new player. The server that is killed has its first operations.
func startGambler(ctx context.Context, c *cluster) (*gambler, error) {
	g := &gambler{client: newClient("gambler", c, firstServer), issued: guestBalance}
	return g, errors.Join(
		g.operate(ctx, "savePlayer", `"id":"gambler","name":"Gambler","balance":0`),
		g.operate(ctx, "createTable", `"name":"blackjack"`),
		g.operate(ctx, "joinTable", `"playerID":"gambler","tableName":"blackjack"`),
	)
}

// operate applies an operation. The casino may refuse a bet while a round runs.
func (g *gambler) operate(ctx context.Context, method, arguments string) error {
	g.number++
	a, err := g.client.call(ctx, method, fmt.Sprintf(`{"uid":"gambler","oid":"%d",%s}`, g.number, arguments), anyReply)
	if err == nil && a.status != http.StatusOK && a.status != http.StatusConflict {
		err = fmt.Errorf("%s got %d %s", method, a.status, a.body)
	}
	return err
}

// play plays until ctx ends. It finishes an operation that it has begun.
func (g *gambler) play(ctx context.Context) error {
	whole := context.WithoutCancel(ctx)
	for ctx.Err() == nil {
		if err := g.operate(whole, "adjustBalance", fmt.Sprintf(`"playerID":"gambler","adjust":%d`, prize)); err != nil {
			return err
		}
		g.issued += prize
		if err := g.operate(whole, "placeBet", fmt.Sprintf(`"playerID":"gambler","bet":%d`, prize*(1+g.number/2%2))); err != nil {
			return err
		}
		_ = clock.Sleep(ctx, gamblerPause) // the loop sees the end of ctx
	}
	return nil
}

// chipsOff returns how many chips are missing, and how many were issued too often or not at all.
func (g *gambler) chipsOff(ctx context.Context) (int, error) {
	a, err := g.client.call(ctx, "chips", "{}", anyReply)
	if err != nil {
		return 0, err
	}
	var chips casino.Chips
	if err := json.Unmarshal(a.body, &chips); err != nil {
		return 0, err
	}
	return max(chips.Missing, -chips.Missing) + max(chips.Issued-g.issued, g.issued-chips.Issued), nil
}
