package api

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"klatch/internal/events"
	"klatch/internal/server/access"
	"klatch/internal/web/problem"
	"klatch/proto"
)

const (
	// heartbeat is the interval between keep-alive comments on an idle stream.
	heartbeat = 15 * time.Second
	// writeWithin is the write timeout for one event.
	writeWithin = 10 * time.Second
	// maxTopics is the maximum number of topics per stream.
	maxTopics = 64
)

// eventBody is an event's payload. A subsequent read with Klatch-After set to Version reflects at least this change.
type eventBody struct {
	Session  string `json:"session,omitempty"`
	Document string `json:"document,omitempty"`
	User     string `json:"principal,omitempty"`
	Version  string `json:"version,omitempty"`
	// URLs lists the paths of changed pages. The caching proxies have already purged them, so a read after the event
	// returns the new page.
	URLs []string `json:"urls,omitempty"`
}

// getEvents streams events as they happen (server-sent events, HTML Standard, section 9.2).
func (a tenantAPI) getEvents(w http.ResponseWriter, r *http.Request) {
	if !knownParameters(w, r, "topic") {
		return
	}
	names := r.URL.Query()["topic"]
	if len(names) == 0 || len(names) > maxTopics {
		problem.BadRequest("Send 1 to %d topics: topic=session:ID, document:ID, principal:NAME, url:/PATH or tenant.",
			maxTopics).Write(w)
		return
	}
	topics := make([]events.Topic, len(names))
	for i, name := range names {
		var err error
		if topics[i], err = events.ParseTopic(a.Space, name); err != nil {
			problem.BadRequest("Query parameter topic: %v.", err).Write(w)
			return
		}
	}
	subscriber, err := a.Events.Subscribe(topics, r.Header.Get("Last-Event-ID"))
	if err != nil {
		problem.NoEvents(err).Write(w)
		return
	}
	defer subscriber.Close()
	r, cancel := within(w, r, forever)
	defer cancel()
	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("X-Accel-Buffering", "no") // disable nginx's response buffering
	stream := eventStream{w, http.NewResponseController(w), func() bool {
		caller, reason := a.Guard.Identify(r)
		return reason == "" && caller.Allows(access.Read, a.Name)
	}}
	err = stream.write(": klatch\nretry: 1000\n\n")
	for err == nil {
		err = stream.next(r.Context(), subscriber)
	}
}

// forever is the timeout of an event stream: effectively none.
const forever = 365 * 24 * time.Hour

type eventStream struct {
	w       http.ResponseWriter
	control *http.ResponseController
	allowed func() bool // rechecks access, since the token may be revoked while the stream is open
}

// errEnded terminates a stream whose token has been revoked.
var errEnded = errors.New("the token of the caller was deleted")

// next waits for an event and writes it, or writes an empty comment after one heartbeat interval without events.
func (s eventStream) next(ctx context.Context, subscriber *events.Subscriber) error {
	waiting, cancel := context.WithTimeout(ctx, heartbeat)
	defer cancel()
	e, err := subscriber.Next(waiting)
	switch {
	case err != nil && ctx.Err() == nil && errors.Is(err, context.DeadlineExceeded):
		return s.write(": \n\n")
	case err != nil:
		return err
	case e.Reset:
		return s.write(fmt.Sprintf("event: reset\nid: %s\ndata: {}\n\n", e.ID))
	}
	body := eventBody{User: e.User, URLs: e.URLs}
	if e.Version != 0 && e.Key.Kind != proto.KindOrigin { // origin page events have no version
		body.Version = e.Version.String()
	}
	switch e.Key.Kind {
	case proto.KindOrigin:
	case proto.KindDocument:
		body.Document = e.Key.ID
	default:
		body.Session = e.Key.ID
	}
	data, err := json.Marshal(body)
	if err != nil {
		return err
	}
	return s.write(fmt.Sprintf("event: %s\nid: %s\ndata: %s\n\n", e.Cause, e.ID, data))
}

// write sends text to the client and flushes it.
func (s eventStream) write(text string) error {
	if !s.allowed() {
		return errEnded
	}
	// Some connections do not support deadlines. On those, a slow client is disconnected when its event queue
	// overflows.
	_ = s.control.SetWriteDeadline(time.Now().Add(writeWithin))
	if _, err := s.w.Write([]byte(text)); err != nil {
		return err
	}
	return s.control.Flush()
}
