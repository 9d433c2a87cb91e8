// Package web is the web site of the casino: one page, the events that keep it up to date, and the actions of its visitors.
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
	"time"

	"klatch"
	"klatch/internal/demo/casino"
	"klatch/session"
)

//go:embed page
var files embed.FS

// gift is what a visitor gets to play with.
const gift = 1000

type site struct {
	node   *klatch.Node
	casino *casino.Casino
	demo   bool
}

// Handler returns the web site. Every server of the cluster has the same tables.
//
// control is the URL of the control port of klatch demo. With it, visitors can kill and start servers, and open the
// console. It is nil everywhere else.
func Handler(node *klatch.Node, control *url.URL) http.Handler {
	s := site{node, casino.New(node), control != nil}
	page, err := fs.Sub(files, "page")
	if err != nil {
		panic(err) // the name is wrong
	}
	mux := http.NewServeMux()
	mux.Handle("/", http.FileServerFS(page))
	mux.HandleFunc("GET /events", s.events)
	mux.HandleFunc("GET /chips", s.chips)
	mux.HandleFunc("POST /play", s.play)
	if control != nil {
		// The control port refuses requests from other sites. So it needs the original Host.
		proxy := &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(control); r.Out.Host = r.In.Host }}
		mux.Handle("/console", proxy)
		mux.Handle("/nodes", proxy)
		mux.Handle("/nodes/", proxy)
	}
	return http.NewCrossOriginProtection().Handler(secure(node.Middleware(mux)))
}

// secure lets browsers load nothing from other sites, and lets no other site show the page in a frame.
func secure(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Security-Policy", "default-src 'self'; img-src 'self' data:; frame-ancestors 'none'")
		next.ServeHTTP(w, r)
	})
}

// player returns the id of the visitor. A new visitor gets a name and chips.
func (s site) player(r *http.Request) (string, error) {
	visitor := session.From(r)
	if id := visitor.String("player"); id != "" {
		return id, nil
	}
	if err := s.open(r.Context()); err != nil {
		return "", err
	}
	id, name := rand.Text(), newName()
	if err := s.casino.SavePlayer(r.Context(), casino.Operation{UID: id, OID: "welcome"}, id, name, gift); err != nil {
		return "", err
	}
	return id, errors.Join(visitor.Set("player", id), visitor.Set("name", name))
}

// open makes the tables when the first visitor comes.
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
	first := strings.Fields("Amber Brave Calm Clever Coral Gentle Golden Happy Ivory Jolly Lucky Merry Olive Quiet Ruby Silver Sunny Velvet")
	second := strings.Fields("Badger Crane Falcon Fox Hare Heron Ibis Koala Lark Lynx Magpie Otter Owl Panda Raven Robin Seal Swan Tiger Wren")
	return first[random.IntN(len(first))] + " " + second[random.IntN(len(second))]
}

// news is what the page gets after each change.
type news struct {
	Server string         `json:"server"` // that answers
	Demo   bool           `json:"demo"`   // whether the page can kill and start servers
	Player string         `json:"player"` // the visitor's id
	Name   string         `json:"name"`
	Chips  int            `json:"chips"`
	Now    time.Time      `json:"now"`
	Tables []casino.Table `json:"tables"`
}

// events sends the tables now and after each change. If this server dies, the browser connects to another one, and gets the newest
// state from there.
func (s site) events(w http.ResponseWriter, r *http.Request) {
	player, err := s.player(r)
	if err != nil {
		fail(w, err)
		return
	}
	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("Cache-Control", "no-store")
	fmt.Fprint(w, "retry: 100\n\n") // milliseconds until the browser connects again
	stream := http.NewResponseController(w)
	for tables, err := range s.casino.Watch(r.Context()) {
		if err != nil {
			return
		}
		chips, err := s.casino.ReadBalance(r.Context(), player)
		if err != nil {
			return
		}
		data, err := json.Marshal(news{s.node.Name(), s.demo, player, session.From(r).String("name"), chips, time.Now(), tables})
		if err != nil {
			return
		}
		if _, err := fmt.Fprintf(w, "data: %s\n\n", data); err != nil || stream.Flush() != nil {
			return
		}
	}
}

// play does what the visitor has chosen. If a server dies, the page sends the same oid again, and the casino applies it only once.
func (s site) play(w http.ResponseWriter, r *http.Request) {
	r.Body = http.MaxBytesReader(w, r.Body, 4096)
	player, ctx, table := session.From(r).String("player"), r.Context(), r.PostFormValue("table")
	if player == "" {
		http.Error(w, "Your session has ended.", http.StatusUnauthorized) // the page reloads, and the visitor gets new chips
		return
	}
	op := casino.Operation{UID: player, OID: r.PostFormValue("oid")}
	var err error
	switch do := r.PostFormValue("do"); do {
	case "join":
		err = s.casino.JoinTable(ctx, op, player, table)
	case "leave":
		err = s.casino.LeaveTable(ctx, op, player)
	case "bet":
		chips, _ := strconv.Atoi(r.PostFormValue("bet")) // the casino refuses 0
		err = s.casino.PlaceBet(ctx, op, player, chips)
	case "deal":
		err = s.casino.StartGame(ctx, op, player, table)
	case "refill":
		err = s.casino.Refill(ctx, op, player, gift)
	default:
		err = s.casino.Play(ctx, op, player, casino.Move(do))
	}
	if err != nil {
		fail(w, err)
		return
	}
	w.WriteHeader(http.StatusNoContent)
}

// chips says where all chips are.
func (s site) chips(w http.ResponseWriter, r *http.Request) {
	chips, err := s.casino.Chips(r.Context())
	if err != nil {
		fail(w, err)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(chips) // fails only if the visitor is gone
}

// fail answers with 409 if the rules do not allow an action. After 503 the page sends the action again.
func fail(w http.ResponseWriter, err error) {
	if refusal := casino.Refusal(""); errors.As(err, &refusal) {
		http.Error(w, refusal.Error(), http.StatusConflict)
		return
	}
	log.Print(err)
	http.Error(w, "Please try again.", http.StatusServiceUnavailable)
}
