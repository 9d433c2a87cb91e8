// Package casino is a blackjack casino that survives its servers. This is how it keeps a bet safe:
//
// Players and tables are documents in the store that all servers share. A bet takes chips from the document of the player and adds
// them to the document of the table. [klatch.Node.Once] writes both documents in one step, so the chips are always in exactly one
// place. In the same step, the store remembers the name of the operation. If the server dies before this step, nothing has happened.
// If it dies after this step, the bet is placed, but the client does not know it. In both cases the client sends the operation again,
// to any other server. If the store remembers the name of the operation, that server does not take the chips again. If two players
// change the table at the same moment, klatch repeats the step of one of them with the new table. So anyone can count the chips with
// [Casino.Chips] at any time, and none are missing.
//
// To follow a bet through the code, read PlaceBet, then game.bet, which notes in the seat what the player must pay, and then changeTable,
// which takes it from the player.
//
// rules.go has the cards and their values, table.go one table, service.go the operations, and this file the documents.
package casino

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"time"

	"klatch"
)

// Casino is the casino as one server sees it. All servers of a cluster have the same players and tables. A Casino is safe for
// concurrent use.
type Casino struct {
	node *klatch.Node
	once func(ctx context.Context, key string, change func(*klatch.Tx) error) error // node.Once; tests replace it by a wrong one
}

// New returns the casino of the cluster to which the node belongs.
func New(node *klatch.Node) *Casino { return &Casino{node: node, once: node.Once} }

// player is a player as the store has it.
type player struct {
	Name    string `json:"name"`
	Balance int    `json:"balance"`
	Issued  int    `json:"issued"` // the chips that the player got from SavePlayer, AdjustBalance and Refill
	Table   string `json:"table"`  // where the player sat down last
}

// One transaction may use 60 documents. So that it can read the whole casino, the players share 32 documents.
const (
	playerDocuments = 32
	maxTables       = 24
)

func playersID(player string) string {
	return fmt.Sprintf("casino/players/%d", crc32.ChecksumIEEE([]byte(player))%playerDocuments)
}

func tableID(name string) string { return "casino/table/" + name }

const tablesID = "casino/tables" // the names of all tables

// decode returns the content of a document. If there is no document, it returns the zero value.
func decode[T any](document *klatch.Document, err error) (content T, _ error) {
	if errors.Is(err, klatch.ErrNotFound) || err == nil && document.Body == nil {
		return content, nil
	}
	if err != nil {
		return content, err
	}
	return content, json.Unmarshal(document.Body, &content)
}

func put(tx *klatch.Tx, id string, content any) error {
	body, err := json.Marshal(content)
	tx.Put(id, &klatch.Document{Body: body, ContentType: "application/json"})
	return err
}

// changePlayer changes a player. A new player is empty at first.
func changePlayer(tx *klatch.Tx, id string, change func(*player)) error {
	players, err := decode[map[string]player](tx.Get(playersID(id)))
	if err != nil {
		return err
	}
	p := players[id]
	change(&p)
	switch {
	case p.Name == "":
		return errNoPlayer
	case p.Balance < 0:
		return errNoChips
	case players == nil:
		players = map[string]player{}
	}
	players[id] = p
	return put(tx, playersID(id), players)
}

// changeTable changes a table, and moves the chips that the change costs or pays from or to the players.
func (c *Casino) changeTable(tx *klatch.Tx, name string, change func(*game) error) error {
	g, err := decode[game](tx.Get(tableID(name)))
	if err != nil {
		return err
	}
	if g.Name == "" {
		return errNoTable
	}
	g.now, g.server = time.Now(), c.node.Name()
	g.goOn()
	if err := change(&g); err != nil {
		return err
	}
	for _, seat := range g.Seats {
		if seat.due == 0 && seat.needs == 0 {
			continue
		}
		covered := false
		err := changePlayer(tx, seat.Player, func(p *player) {
			covered = p.Balance >= seat.needs
			p.Balance += seat.due
		})
		if err != nil {
			return err
		}
		if !covered {
			return errNoChips
		}
	}
	if g.Turn == nil {
		g.Seats = slices.DeleteFunc(g.Seats, func(s Seat) bool { return s.Left })
	}
	g.Step++
	return put(tx, tableID(name), g)
}

// Table returns a table. If the players are late, Table first lets the table go on without them. So the game goes on while any
// server shows it, and no server is needed for it.
func (c *Casino) Table(ctx context.Context, name string) (Table, error) {
	g, err := decode[game](c.node.Documents().Get(ctx, tableID(name)))
	if err == nil && g.Name == "" {
		err = errNoTable
	}
	if g.now = time.Now(); err == nil && g.isLate() {
		err = c.node.Documents().Transact(ctx, func(tx *klatch.Tx) error {
			return c.changeTable(tx, name, func(*game) error { return nil })
		})
		if err == nil {
			g, err = decode[game](c.node.Documents().Get(ctx, tableID(name)))
		}
	}
	return g.Table, err
}

// Tables returns the names of all tables.
func (c *Casino) Tables(ctx context.Context) ([]string, error) {
	return decode[[]string](c.node.Documents().Get(ctx, tablesID))
}

// readGames returns the state of all tables.
func readGames(tx *klatch.Tx) ([]game, error) {
	names, err := decode[[]string](tx.Get(tablesID))
	if err != nil {
		return nil, err
	}
	games := make([]game, len(names))
	for i, name := range names {
		if games[i], err = decode[game](tx.Get(tableID(name))); err != nil {
			return nil, err
		}
	}
	return games, nil
}

// Chips says where the chips of the casino are.
type Chips struct {
	Issued  int `json:"issued"`  // what SavePlayer, AdjustBalance and Refill have put into the casino
	Players int `json:"players"` // what the players have
	Bets    int `json:"bets"`    // what lies on the tables
	House   int `json:"house"`   // what the house has won; negative if it has lost
	Missing int `json:"missing"` // what was issued and is nowhere. It is always zero
}

// Chips counts all chips. It reads all players and tables in one step, so the result is right also while people play.
func (c *Casino) Chips(ctx context.Context) (Chips, error) {
	var chips Chips
	err := c.node.Documents().Transact(ctx, func(tx *klatch.Tx) error {
		chips = Chips{}
		for i := range playerDocuments {
			players, err := decode[map[string]player](tx.Get(fmt.Sprintf("casino/players/%d", i)))
			if err != nil {
				return err
			}
			for _, p := range players {
				chips.Issued += p.Issued
				chips.Players += p.Balance
			}
		}
		games, err := readGames(tx)
		if err != nil {
			return err
		}
		for _, g := range games {
			chips.Bets += g.bets()
			chips.House += g.House
		}
		chips.Missing = chips.Issued - chips.Players - chips.Bets - chips.House
		return nil
	})
	return chips, err
}
