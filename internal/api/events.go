package api

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"klatch/internal/access"
	"klatch/internal/events"
	"klatch/internal/http/problem"
	"klatch/proto"
)

const (
	// heartbeat is the interval between keep-alive comments on an idle stream.
	heartbeat = 15 * time.Second
	// writeWithin is the write timeout for one event.
	writeWithin = 10 * time.Second
	// maxTopics is the maximum number of topics per stream.
	maxTopics = 64
	// Forever is the timeout of an event stream: effectively none.
	Forever = 365 * 24 * time.Hour
)

// eventBody is an event's payload. A subsequent read with Klatch-After set to Version reflects at least this change.
type eventBody struct {
	Session  string `json:"session,omitempty"`
	Document string `json:"document,omitempty"`
	User     string `json:"user,omitempty"`
	Version  string `json:"version,omitempty"`
	// URLs lists the paths of changed pages. The caching proxies have already purged them, so a read after the event
	// returns the new page.
	URLs []string `json:"urls,omitempty"`
}

// getEvents streams events as they happen (server-sent events, HTML Standard, section 9.2).
func (c Call) getEvents() error {
	names := c.query["topic"]
	if len(names) == 0 || len(names) > maxTopics {
		return problem.BadRequest(
			"Send 1 to %d topics: topic=session:ID, document:ID, user:NAME, url:/PATH or tenant.", maxTopics)
	}
	topics := make([]events.Topic, len(names))
	for i, name := range names {
		var err error
		if topics[i], err = events.ParseTopic(c.tenant.Space, name); err != nil {
			return problem.BadRequest("Query parameter topic: %v.", err)
		}
		topics[i] = topics[i].Of(c.sessions.Application.Name())
	}
	subscriber, err := c.api.Service.Events.Subscribe(topics, c.Request.Header.Get("Last-Event-ID"))
	if err != nil {
		return problem.New(http.StatusServiceUnavailable, "no-events", "This node cannot stream events now",
			"Cause: %v. Reconnect through the load balancer, and send your last id as Last-Event-ID.", err).Retry(1)
	}
	defer subscriber.Close()
	defer c.SetTimeout(Forever)()
	c.SetHeader("Cache-Control", "no-store")
	BeginStream(c.W)
	for text := ": klatch\nretry: 1000\n\n"; err == nil; text, err = nextEvent(c.Context(), subscriber) {
		// Recheck access, since the token may be revoked while the stream is open.
		caller, reason := c.api.Service.Guard.Identify(c.Request)
		if reason != "" || !caller.Allows(access.Read, c.tenant.Name) || Push(c.W, text) != nil {
			break
		}
	}
	return nil
}

// nextEvent waits for an event and formats it. After one heartbeat interval without events, it returns an empty
// comment.
func nextEvent(ctx context.Context, subscriber *events.Subscriber) (string, error) {
	waiting, cancel := context.WithTimeout(ctx, heartbeat)
	defer cancel()
	e, err := subscriber.Next(waiting)
	switch {
	case errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil:
		return ": \n\n", nil
	case err != nil:
		return "", err
	case e.Reset:
		return fmt.Sprintf("event: reset\nid: %s\ndata: {}\n\n", e.ID), nil
	}
	body := eventBody{User: e.User, URLs: e.URLs}
	if e.Version != 0 && e.Key.Kind != proto.KindPage { // page events have no version
		body.Version = e.Version.String()
	}
	switch e.Key.Kind {
	case proto.KindPage:
	case proto.KindDocument:
		body.Document = e.Key.ID
	default:
		body.Session = e.Key.ID
	}
	data, err := json.Marshal(body)
	return fmt.Sprintf("event: %s\nid: %s\ndata: %s\n\n", e.Cause, e.ID, data), err
}

// BeginStream sets the response headers of a stream of server-sent events.
func BeginStream(w http.ResponseWriter) {
	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("X-Accel-Buffering", "no") // disable nginx's response buffering
}

// Push writes text to a stream of server-sent events and flushes it.
func Push(w http.ResponseWriter, text string) error {
	control := http.NewResponseController(w)
	// Some connections do not support deadlines. On those, a slow subscriber is disconnected when its event queue
	// overflows.
	_ = control.SetWriteDeadline(time.Now().Add(writeWithin))
	defer func() { _ = control.SetWriteDeadline(time.Time{}) }() // with HTTP/2, it would end an idle stream too
	if _, err := w.Write([]byte(text)); err != nil {
		return err
	}
	return control.Flush()
}
