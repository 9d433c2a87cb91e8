package web

import (
	"encoding/json"
	"net/http"
	"slices"

	"klatch/session"
)

// maxMoves is the number of moves that a session keeps.
const maxMoves = 8

// move is a player's action, as the session records it.
type move struct {
	ID     string `json:"id"`
	Action string `json:"action"`
	Server string `json:"server"` // the node that saved it
}

func movesOf(visitor *session.Current) []move {
	moves, _ := session.Get[[]move](visitor, "moves") // a value of another type counts as empty
	return moves
}

// remember adds a move to the session, unless an earlier attempt of the request has done so.
func remember(visitor *session.Current, latest move) error {
	moves := movesOf(visitor)
	if slices.ContainsFunc(moves, func(m move) bool { return m.ID == latest.ID }) {
		return nil
	}
	moves = append(moves, latest)
	return visitor.Set("moves", moves[max(0, len(moves)-maxMoves):])
}

// sessionView is the visitor's session, as the page shows it.
type sessionView struct {
	Server string `json:"server"` // the node that read it
	ID     string `json:"id"`
	User   string `json:"user"` // empty if the session has ended
	Moves  []move `json:"moves"`
}

// session serves the visitor's session.
func (s site) session(w http.ResponseWriter, r *http.Request) {
	visitor := session.From(r)
	if err := visitor.Load(r.Context()); err != nil { // or the page would say that the session has ended
		fail(w, err)
		return
	}
	view := sessionView{s.node.Name(), visitor.ID(), visitor.User(), movesOf(visitor)}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	_ = json.NewEncoder(w).Encode(view) // fails only if the client has disconnected
}
