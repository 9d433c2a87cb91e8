package house

import (
	"encoding/json"
	"fmt"
	"time"

	"klatch/demo/casino"
)

const (
	gamblerName  = "gambler"
	gamblerPause = 20 * time.Millisecond
	prize        = 10 // also the minimum bet
)

// gambler wins chips and places bets while a server is killed.
type gambler struct {
	client
	won, operations int
}

// join creates the player and a table, and adds the player to the table.
func (g *gambler) join() {
	g.operate("savePlayer", `"id":"gambler","name":"Gambler","balance":0`)
	g.operate("createTable", `"name":"blackjack"`)
	g.operate("joinTable", `"playerID":"gambler","tableName":"blackjack"`)
}

// operate applies an idempotent operation.
func (g *gambler) operate(method, arguments string) {
	g.operations++
	g.call(method, fmt.Sprintf(`{"uid":"gambler","oid":"%d",%s}`, g.operations, arguments))
}

// play wins a prize and places a bet.
func (g *gambler) play(_, round int) {
	g.won += prize
	g.operate("adjustBalance", fmt.Sprint(`"playerID":"gambler","adjust":`, prize))
	g.operate("placeBet", fmt.Sprint(`"playerID":"gambler","bet":`, prize*(1+round%2)))
}

// chipsOff returns the number of chips that are missing, or were issued twice or not at all.
func (g *gambler) chipsOff() int {
	var chips casino.Chips
	g.run.Check(json.Unmarshal(g.call("chips", "{}").body, &chips))
	surplus := chips.Issued - guestBalance - g.won
	return max(chips.Missing, -chips.Missing) + max(surplus, -surplus)
}
