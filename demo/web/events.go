package web

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"sync"
	"time"

	"klatch/demo/casino"
	"klatch/internal/clock"
	"klatch/session"
)

// heartbeatEvery is how often the stream shows that its server is running. The connection to a frozen one stays open.
const heartbeatEvery = time.Second

// update is the state sent to the page after every change.
type update struct {
	Server string         `json:"server"` // name of the serving node
	Demo   bool           `json:"demo"`   // whether the page can kill and start servers
	Player string         `json:"player"` // the visitor's player ID
	Name   string         `json:"name"`
	Chips  int            `json:"chips"`
	Now    time.Time      `json:"now"`
	Tables []casino.Table `json:"tables"`
}

// events streams the tables, immediately and after every change. If this server crashes, the browser reconnects to
// another one and receives the current state.
func (s site) events(w http.ResponseWriter, r *http.Request) {
	player, err := s.player(r)
	if err != nil {
		fail(w, err)
		return
	}
	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("Cache-Control", "no-store")
	fmt.Fprint(w, "retry: 100\n\n") // reconnection delay in milliseconds
	var writing sync.Mutex
	send := func(event string) error {
		writing.Lock()
		defer writing.Unlock()
		_, err := io.WriteString(w, event)
		return cmp.Or(err, http.NewResponseController(w).Flush())
	}
	ctx, cancel := context.WithCancel(r.Context())
	var heartbeats sync.WaitGroup
	defer heartbeats.Wait()
	defer cancel()
	heartbeats.Go(func() {
		for clock.Sleep(ctx, heartbeatEvery) == nil {
			_ = send("event: heartbeat\ndata:\n\n") // a client that has disconnected ends ctx
		}
	})
	for tables, err := range s.casino.Watch(ctx) {
		if err != nil {
			return
		}
		chips, err := s.casino.ReadBalance(r.Context(), player)
		if err != nil {
			return
		}
		name := session.From(r).User()
		data, err := json.Marshal(update{s.node.Name(), s.demo, player, name, chips, time.Now(), tables})
		if err != nil {
			return
		}
		if send(fmt.Sprintf("data: %s\n\n", data)) != nil {
			return
		}
	}
}
