package console

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"
	"unicode/utf8"

	"go.uber.org/zap"

	"klatch/internal/events"
	"klatch/internal/membership/inspect"
	"klatch/internal/server/api"
	"klatch/internal/session"
	"klatch/proto"
)

const (
	// maxHistory is how many events of a session the page shows.
	maxHistory = 20
	// maxShown is how many characters of an attribute the page shows.
	maxShown = 4000
)

// sessionDetails is what the cluster knows about one session.
type sessionDetails struct {
	ID         string
	Session    *session.Session // nil: it has ended, or has never existed
	History    []events.Past
	Attributes []attribute // nil until the visitor asks for them
	Lease      *proto.Lease
	Queues     survey[inspect.Queue]
}

type attribute struct {
	Name, Text string
	Bytes      uint64
}

// readSession reads a session and its history. The read does not extend the life of the session.
func (c *Console) readSession(ctx context.Context, tenant *api.Tenant, id string) (*sessionDetails, error) {
	details := &sessionDetails{ID: id, History: c.Events.History(proto.NewKey(tenant.Space, proto.KindSession, id), maxHistory)}
	s, err := tenant.Sessions.Load(ctx, id, session.LoadOptions{Level: session.Latest, Passive: true})
	if err == nil {
		details.Session, details.Lease = s, s.Lease()
	} else if !errors.Is(err, session.ErrNotFound) {
		return nil, err
	}
	return details, nil
}

// Holder says who has the lock.
func (d *sessionDetails) Holder() string {
	lease := d.Lease
	if lease == nil {
		return "The session is not locked."
	}
	holder, queue := d.nodeOf(lease.Writer)
	switch {
	case queue.Requests > 0:
		return "A request on " + holder + " holds the lock."
	case time.Since(lease.Renewed.Time()) > lease.TTL && holder == "":
		return "The holder has not renewed the lock in time. Another request can take it over."
	case lease.Writer == 0:
		return "A client of the API holds the lock. It has acquired it through " + lease.Holder + "."
	case holder == "":
		return "A node that does not answer holds the lock: " + lease.Holder + "."
	default:
		return holder + " keeps the lock for its next request, and passes it on if another node asks."
	}
}

// Waiting says on which nodes requests wait for the lock.
func (d *sessionDetails) Waiting() (texts []string) {
	for _, answer := range d.Queues.Answers {
		waiting := answer.Value.Requests
		if d.Lease == nil || d.Lease.Writer == answer.Value.Incarnation {
			waiting-- // the first request of this queue runs
		}
		if waiting > 0 {
			texts = append(texts, fmt.Sprintf("%d on %s", waiting, answer.Node))
		}
	}
	return texts
}

// NodeName returns the name of the node with this boot. It is empty if the node has not answered, or has started again.
func (d *sessionDetails) NodeName(incarnation uint64) string {
	name, _ := d.nodeOf(incarnation)
	return name
}

func (d *sessionDetails) nodeOf(incarnation uint64) (name string, queue inspect.Queue) {
	for _, answer := range d.Queues.Answers {
		if answer.Value.Incarnation == incarnation {
			return answer.Node, answer.Value
		}
	}
	return "", inspect.Queue{}
}

// showAttributes sends the page of a session with its attributes, and logs who has seen them.
func (c *Console) showAttributes(w http.ResponseWriter, r *http.Request, v visitor) {
	ctx, cancel := context.WithTimeout(r.Context(), actionTimeout)
	defer cancel()
	data, err := c.loadSessions(ctx, r.URL.Query())
	if err != nil {
		c.fail(w, v, http.StatusBadGateway, err)
		return
	}
	if one := data.One; one != nil && one.Session != nil {
		c.audit("the console has shown the attributes of a session",
			zap.String("token", v.Name()), zap.String("address", r.RemoteAddr), zap.String("tenant", data.Tenant), zap.String("session", one.ID))
		for name, value := range one.Session.All() {
			one.Attributes = append(one.Attributes, attribute{name, printable(value.Data), uint64(len(value.Data))})
		}
	}
	c.writeSessions(w, v, data)
}

// printable returns the beginning of a value as text.
func printable(data []byte) string {
	format := "%.*s"
	if !utf8.Valid(data) {
		format = "%.*q"
	}
	if utf8.RuneCount(data) > maxShown {
		format += " …"
	}
	return fmt.Sprintf(format, maxShown, data)
}
