// Package web serves the casino's website: a single page, an event stream that keeps it current, and the players'
// actions.
package web

import (
	"context"
	"crypto/rand"
	"embed"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log"
	random "math/rand/v2"
	"net/http"
	"net/http/httputil"
	"net/url"
	"strconv"
	"strings"

	"klatch"
	"klatch/demo/casino"
	"klatch/demo/internal/shop"
	"klatch/session"
)

//go:embed page
var files embed.FS

// gift is a new player's starting balance.
const gift = 1000

type site struct {
	node   *klatch.Node
	casino *casino.Casino
	demo   bool
}

// Handler returns the website. Every server in the cluster shows the same tables.
//
// control is the control URL of klatch demo, which lets visitors kill and start servers and open the console. It is nil
// outside the demo.
func Handler(node *klatch.Node, control *url.URL) http.Handler {
	s := site{node, casino.New(node), control != nil}
	page, err := fs.Sub(files, "page")
	if err != nil {
		panic(err) // the directory is embedded
	}
	mux := http.NewServeMux()
	mux.Handle("/", http.FileServerFS(page))
	mux.HandleFunc("GET /events", s.events)
	mux.HandleFunc("GET /chips", s.chips)
	mux.HandleFunc("GET /session", s.session)
	mux.HandleFunc("POST /play", s.play)
	if control != nil {
		// Preserve Host, which the control port needs to reject cross-origin requests.
		proxy := &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(control)
			r.Out.Host = r.In.Host
		}}
		mux.Handle("/console", proxy)
		mux.Handle("/nodes", proxy)
		mux.Handle("/nodes/", proxy)
		mux.Handle("/visitors", proxy)
		mux.Handle("/shop/", shop.Handler(node.Name()))
	}
	return http.NewCrossOriginProtection().Handler(secure(node.Middleware(mux)))
}

// secure sets a Content Security Policy that blocks third-party resources and framing.
func secure(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Security-Policy", "default-src 'self'; img-src 'self' data:; frame-ancestors 'none'")
		next.ServeHTTP(w, r)
	})
}

// player returns the visitor's player ID, creating a player with a name and chips on the first visit. The player is
// logged in under that name, by which the console finds the session.
func (s site) player(r *http.Request) (string, error) {
	visitor := session.From(r)
	if id, err := session.Get[string](visitor, "player"); id != "" || err != nil {
		return id, err
	}
	if err := s.open(r.Context()); err != nil {
		return "", err
	}
	id, name := rand.Text(), newName()
	if err := s.casino.SavePlayer(r.Context(), casino.Operation{UID: id, OID: "welcome"}, id, name, gift); err != nil {
		return "", err
	}
	return id, errors.Join(visitor.Set("player", id), visitor.Login(r.Context(), name))
}

// open creates the tables if there are none yet.
func (s site) open(ctx context.Context) error {
	tables, err := s.casino.Tables(ctx)
	if err != nil || len(tables) > 0 {
		return err
	}
	for _, name := range []string{"Lisbon", "Vienna", "Kyoto"} {
		if err := s.casino.CreateTable(ctx, casino.Operation{UID: "house", OID: "table " + name}, name); err != nil {
			return err
		}
	}
	return nil
}

func newName() string {
	first := strings.Fields("Amber Brave Calm Clever Coral Gentle Golden Happy Ivory " +
		"Jolly Lucky Merry Olive Quiet Ruby Silver Sunny Velvet")
	second := strings.Fields("Badger Crane Falcon Fox Hare Heron Ibis Koala Lark Lynx " +
		"Magpie Otter Owl Panda Raven Robin Seal Swan Tiger Wren")
	return first[random.IntN(len(first))] + " " + second[random.IntN(len(second))]
}

// play performs the visitor's action. If a server crashes, the page retries with the same oid, and the casino applies
// the action only once.
func (s site) play(w http.ResponseWriter, r *http.Request) {
	r.Body = http.MaxBytesReader(w, r.Body, 4096)
	ctx := r.Context()
	player, err := session.Get[string](session.From(r), "player")
	if err != nil {
		fail(w, err)
		return
	}
	table := r.PostFormValue("table")
	if player == "" {
		// The page responds by reloading, which creates a new player with a fresh balance.
		http.Error(w, "Your session has expired.", http.StatusUnauthorized)
		return
	}
	op := casino.Operation{UID: player, OID: r.PostFormValue("oid")}
	do := r.PostFormValue("do")
	switch do {
	case "join":
		err = s.casino.JoinTable(ctx, op, player, table)
	case "leave":
		err = s.casino.LeaveTable(ctx, op, player)
	case "bet":
		chips, _ := strconv.Atoi(r.PostFormValue("bet")) // the casino refuses 0
		err = s.casino.PlaceBet(ctx, op, player, chips)
		do = fmt.Sprint("bet ", chips)
	case "deal":
		err = s.casino.StartGame(ctx, op, player, table)
	case "refill":
		err = s.casino.Refill(ctx, op, player, gift)
	default:
		err = s.casino.Play(ctx, op, player, casino.Move(do))
	}
	if err == nil && do != "join" { // the page also joins on its own, to time a failover
		err = remember(session.From(r), move{ID: op.OID, Action: do, Server: s.node.Name()})
	}
	if err != nil {
		fail(w, err)
		return
	}
	w.WriteHeader(http.StatusNoContent)
}

// chips serves the chip audit.
func (s site) chips(w http.ResponseWriter, r *http.Request) {
	chips, err := s.casino.Chips(r.Context())
	if err != nil {
		fail(w, err)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(chips) // fails only if the client has disconnected
}

// fail responds with 409 if the action breaks the rules, and otherwise with 503, which the page retries.
func fail(w http.ResponseWriter, err error) {
	if refusal := casino.Refusal(""); errors.As(err, &refusal) {
		http.Error(w, refusal.Error(), http.StatusConflict)
		return
	}
	log.Print(err)
	http.Error(w, "Please try again.", http.StatusServiceUnavailable)
}
