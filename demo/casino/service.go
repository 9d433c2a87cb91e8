package casino

import (
	"context"
	"fmt"
	"slices"

	"klatch"
)

const (
	errNoPlayer = Refusal("no such player")
	errNoChips  = Refusal("the player does not have enough chips")
	errNoTable  = Refusal("no such table")
)

// Operation is an idempotency key. A client that gets no response retries with the same UID and OID on any server, and
// the casino applies the operation only once.
type Operation struct {
	UID string `json:"uid"` // client ID
	OID string `json:"oid"` // operation ID, unique per client
}

// apply commits change atomically with the idempotency record for op.
func (c *Casino) apply(ctx context.Context, op Operation, change func(*klatch.Tx) error) error {
	if op.UID == "" || op.OID == "" || len(op.UID)+len(op.OID) > 200 {
		return Refusal("an operation needs a uid and an oid, of at most 200 bytes in total")
	}
	return c.once(ctx, fmt.Sprintf("casino %q %q", op.UID, op.OID), change)
}

// applyAtSeat applies an operation on behalf of a seated player.
func (c *Casino) applyAtSeat(
	ctx context.Context, op Operation, playerID string, change func(*game, *Seat) error,
) error {
	return c.apply(ctx, op, func(tx *klatch.Tx) error {
		players, err := decode[map[string]player](tx.Get(playersID(playerID)))
		if err != nil {
			return err
		}
		return c.changeTable(tx, players[playerID].Table, func(g *game) error {
			seat := g.seat(playerID)
			if seat == nil {
				return Refusal("the player is not at a table")
			}
			return change(g, seat)
		})
	})
}

// SavePlayer creates or updates a player, issuing chips to match balance.
func (c *Casino) SavePlayer(ctx context.Context, op Operation, id, name string, balance int) error {
	if id == "" || len(id)+len(name) > 200 {
		return Refusal("a player needs an id and a name, of at most 200 bytes in total")
	}
	return c.apply(ctx, op, func(tx *klatch.Tx) error {
		return changePlayer(tx, id, func(p *player) {
			p.Issued += balance - p.Balance
			p.Name, p.Balance = name, balance
		})
	})
}

// AdjustBalance issues chips to a player, or withdraws them if adjust is negative.
func (c *Casino) AdjustBalance(ctx context.Context, op Operation, playerID string, adjust int) error {
	return c.apply(ctx, op, func(tx *klatch.Tx) error {
		return changePlayer(tx, playerID, func(p *player) {
			p.Issued += adjust
			p.Balance += adjust
		})
	})
}

// Refill issues chips to a player who cannot afford the minimum bet and has no chips on any table. The check and the
// change are one transaction, so only one of several parallel refills succeeds.
func (c *Casino) Refill(ctx context.Context, op Operation, playerID string, chips int) error {
	return c.apply(ctx, op, func(tx *klatch.Tx) error {
		games, err := readGames(tx) // check every table: a hand stays in play after its player moves on
		if err != nil {
			return err
		}
		owned := 0
		for _, g := range games {
			for _, seat := range g.Seats {
				if seat.Player == playerID {
					owned += seat.bets()
				}
			}
		}
		err = changePlayer(tx, playerID, func(p *player) {
			owned += p.Balance
			p.Issued += chips
			p.Balance += chips
		})
		if err == nil && owned >= MinBet {
			return Refusal("the player still has chips")
		}
		return err
	})
}

// client is the stored state of an API client.
type client struct {
	Table  string `json:"table"` // most recently created or joined table
	Player string `json:"player"`
}

func clientID(uid string) string { return "casino/client/" + uid }

// CreateTable opens a table. It does nothing if the table already exists.
func (c *Casino) CreateTable(ctx context.Context, op Operation, name string) error {
	if name == "" || len(name) > 100 {
		return Refusal("a table needs a name of at most 100 bytes")
	}
	return c.apply(ctx, op, func(tx *klatch.Tx) error {
		tables, err := decode[[]string](tx.Get(tablesID))
		switch {
		case err != nil || slices.Contains(tables, name):
			return err
		case len(tables) == maxTables:
			return Refusal("the casino has reached its limit of tables")
		}
		table := Table{Name: name, Seats: []Seat{}, Dealer: Hand{Cards: []Card{}}}
		for id, content := range map[string]any{
			tablesID: append(tables, name), tableID(name): game{Table: table}, clientID(op.UID): client{Table: name},
		} {
			if err := put(tx, id, content); err != nil {
				return err
			}
		}
		return nil
	})
}

// JoinTable seats a player, who leaves any other table first.
func (c *Casino) JoinTable(ctx context.Context, op Operation, playerID, tableName string) error {
	return c.apply(ctx, op, func(tx *klatch.Tx) error {
		var before player
		if err := changePlayer(tx, playerID, func(p *player) { before, p.Table = *p, tableName }); err != nil {
			return err
		}
		if before.Table != "" && before.Table != tableName {
			err := c.changeTable(tx, before.Table, func(g *game) error {
				if seat := g.seat(playerID); seat != nil {
					g.leave(seat)
				}
				return nil
			})
			if err != nil {
				return err
			}
		}
		if err := put(tx, clientID(op.UID), client{Table: tableName, Player: playerID}); err != nil {
			return err
		}
		return c.changeTable(tx, tableName, func(g *game) error { return g.join(playerID, before.Name) })
	})
}

// LeaveTable frees the player's seat. A hand in progress stays in play, and any winnings are still paid out.
func (c *Casino) LeaveTable(ctx context.Context, op Operation, playerID string) error {
	return c.applyAtSeat(ctx, op, playerID, func(g *game, seat *Seat) error { g.leave(seat); return nil })
}

// PlaceBet stakes chips on the next round, replacing any earlier bet.
func (c *Casino) PlaceBet(ctx context.Context, op Operation, playerID string, bet int) error {
	return c.applyAtSeat(ctx, op, playerID, func(g *game, seat *Seat) error { return g.bet(seat, bet) })
}

// StartGame marks the player as ready. The round starts once all seated players are ready, or betTime after the first
// bet.
func (c *Casino) StartGame(ctx context.Context, op Operation, playerID, tableName string) error {
	return c.applyAtSeat(ctx, op, playerID, func(g *game, seat *Seat) error {
		if g.Name != tableName {
			return Refusal("the player is at another table")
		}
		return g.start(seat)
	})
}

// Play makes a move on the player's active hand.
func (c *Casino) Play(ctx context.Context, op Operation, playerID string, move Move) error {
	return c.applyAtSeat(ctx, op, playerID, func(g *game, seat *Seat) error { return g.play(seat, move) })
}

// DealPlayer gives the player another card.
func (c *Casino) DealPlayer(ctx context.Context, op Operation, playerID string) error {
	return c.Play(ctx, op, playerID, Hit)
}

// DealDealer makes this client's player stand. After the last player, the dealer draws and settles the bets.
func (c *Casino) DealDealer(ctx context.Context, op Operation, tableName string) error {
	who, err := decode[client](c.node.Documents().Get(ctx, clientID(op.UID)))
	if err == nil && who.Table != tableName {
		err = Refusal("the client's player is at another table")
	}
	if err != nil {
		return err
	}
	return c.Play(ctx, op, who.Player, Stand)
}

// LastDealtCard returns the last card of the player's current or most recent hand.
func (c *Casino) LastDealtCard(ctx context.Context, playerID string) (Card, error) {
	p, err := c.player(ctx, playerID)
	if err != nil {
		return "", err
	}
	table, err := c.Table(ctx, p.Table)
	var cards []Card
	for _, seat := range table.Seats {
		for i, hand := range seat.Hands {
			played := table.Turn == nil || table.Turn.Player != playerID || i <= table.Turn.Hand
			if played && seat.Player == playerID {
				cards = hand.Cards
			}
		}
	}
	return last(cards, err)
}

// LastDealtDealerCard returns the dealer's most recent card at a table.
func (c *Casino) LastDealtDealerCard(ctx context.Context, tableName string) (Card, error) {
	table, err := c.Table(ctx, tableName)
	return last(table.Dealer.Cards, err)
}

func last(cards []Card, err error) (Card, error) {
	if err != nil || len(cards) == 0 {
		return "", err
	}
	return cards[len(cards)-1], nil
}

func (c *Casino) player(ctx context.Context, id string) (player, error) {
	players, err := decode[map[string]player](c.node.Documents().Get(ctx, playersID(id)))
	if _, found := players[id]; err == nil && !found {
		err = errNoPlayer
	}
	return players[id], err
}

// ReadBalance returns a player's balance, excluding open bets.
func (c *Casino) ReadBalance(ctx context.Context, playerID string) (int, error) {
	p, err := c.player(ctx, playerID)
	return p.Balance, err
}

// GetPlayerName returns a player's name.
func (c *Casino) GetPlayerName(ctx context.Context, id string) (string, error) {
	p, err := c.player(ctx, id)
	return p.Name, err
}

// GetTableName returns the table that a client most recently created or joined, or "" if there is none.
func (c *Casino) GetTableName(ctx context.Context, uid string) (string, error) {
	who, err := decode[client](c.node.Documents().Get(ctx, clientID(uid)))
	return who.Table, err
}
