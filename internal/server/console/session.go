package console

import (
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
	// maxHistory is the maximum number of session events shown.
	maxHistory = 20
	// maxShown is the display limit for an attribute value, in characters.
	maxShown = 4000
)

// sessionDetails is the cluster-wide view of one session.
type sessionDetails struct {
	ID         string
	Session    *session.Session // nil if expired, deleted or unknown
	History    []events.Past
	Attributes []attribute // nil until the visitor reveals them
	Lease      *proto.Lease
	Queues     inspect.Survey[inspect.Queue]
}

type attribute struct {
	Name, Text string
	Bytes      uint64
}

// readSession loads a session and its history without resetting its idle timeout.
func (r request) readSession(tenant *api.Tenant, id string) (*sessionDetails, error) {
	key := proto.NewKey(tenant.Space, proto.KindSession, id)
	details := &sessionDetails{ID: id, History: r.Events.History(key, maxHistory)}
	s, err := tenant.Sessions.Load(r.ctx, id, session.LoadOptions{Level: session.Latest, Passive: true})
	if err == nil {
		details.Session, details.Lease = s, s.Lease()
	} else if !errors.Is(err, session.ErrNotFound) {
		return nil, err
	}
	return details, nil
}

// Holder describes who holds the lock.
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
		return "An unresponsive node holds the lock: " + lease.Holder + "."
	default:
		return holder + " retains the lock for its next request and hands it over on demand."
	}
}

// Waiting returns the number of lock waiters on each node, formatted for display.
func (d *sessionDetails) Waiting() (texts []string) {
	for _, reply := range d.Queues.Replies {
		waiting := reply.Value.Requests
		if d.Lease == nil || d.Lease.Writer == reply.Value.Incarnation {
			waiting-- // the head of this queue is running, not waiting
		}
		if waiting > 0 {
			texts = append(texts, fmt.Sprintf("%d on %s", waiting, reply.Member))
		}
	}
	return texts
}

// NodeName returns the name of the node with the given incarnation, or "" if that node did not reply or has since
// restarted.
func (d *sessionDetails) NodeName(incarnation uint64) string {
	name, _ := d.nodeOf(incarnation)
	return name
}

func (d *sessionDetails) nodeOf(incarnation uint64) (name string, queue inspect.Queue) {
	for _, reply := range d.Queues.Replies {
		if reply.Value.Incarnation == incarnation {
			return reply.Member, reply.Value
		}
	}
	return "", inspect.Queue{}
}

// showAttributes renders a session's page with its attributes revealed, and audits the access.
func (r request) showAttributes() {
	data, err := r.loadSessions()
	if err != nil {
		r.fail(http.StatusBadGateway, err)
		return
	}
	if one := data.One; one != nil && one.Session != nil {
		r.audit("session attributes viewed in the console",
			zap.String("tenant", data.Tenant), zap.String("session", one.ID))
		for name, value := range one.Session.All() {
			one.Attributes = append(one.Attributes, attribute{name, printable(value.Data), uint64(len(value.Data))})
		}
	}
	r.writeSessions(data)
}

// printable formats a value for display, truncating it if necessary.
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
