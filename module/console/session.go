package console

import (
	"errors"
	"fmt"
	"time"

	"github.com/dustin/go-humanize/english"
	"go.uber.org/zap"

	"klatch/internal/admin/agent"
	"klatch/internal/admin/page"
	"klatch/internal/events"
	"klatch/internal/node"
	"klatch/internal/sessiondb"
	"klatch/proto"
)

// maxHistory is the maximum number of session events shown.
const maxHistory = 20

// sessionDetails is the cluster-wide view of one session.
type sessionDetails struct {
	ID         string
	Session    *sessiondb.Session // nil if expired, deleted or unknown
	History    []events.Past
	Attributes *page.Values // nil if there are none
	Lease      *proto.Lease
	Queues     agent.Survey[agent.Queue]
}

// showSession shows the session whose ID is in the query.
func showSession(r page.Request) (any, error) {
	id := r.Query.Get("id")
	if !sessiondb.ValidID(id) {
		return nil, page.BadInput(errors.New("this is not a session ID"))
	}
	tenant, err := r.Tenant()
	if err != nil {
		return nil, err
	}
	details, err := readSession(r, tenant, id)
	if err != nil {
		return nil, err
	}
	subject := agent.Subject{Tenant: tenant.Name, Session: id}
	details.Queues = agent.SurveyAll(r.Context(), r.Admin.Cluster, agent.QueueMethod, subject)
	if s := details.Session; s != nil && s.Len() > 0 {
		title := english.Plural(s.Len(), "attribute", "")
		details.Attributes, err = r.Reveal(title, zap.String("session", id), func() (all []page.Value, _ error) {
			for name, v := range s.All() {
				all = append(all, page.NewValue(name, v.Data))
			}
			return all, nil
		})
	}
	return details, err
}

// readSession loads a session and its history without resetting its idle timeout.
func readSession(r page.Request, tenant *node.Tenant, id string) (*sessionDetails, error) {
	key := proto.NewKey(tenant.Space, proto.KindSession, id)
	details := &sessionDetails{ID: id, History: r.Admin.Events.History(key, maxHistory)}
	s, err := tenant.Sessions.Load(r.Context(), id, sessiondb.LoadOptions{Level: sessiondb.Latest, Passive: true})
	if err == nil {
		details.Session = s
		details.Lease = s.Lease()
	} else if !errors.Is(err, sessiondb.ErrNotFound) {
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

func (d *sessionDetails) nodeOf(incarnation uint64) (name string, queue agent.Queue) {
	for _, reply := range d.Queues.Replies {
		if reply.Value.Incarnation == incarnation {
			return reply.Member, reply.Value
		}
	}
	return "", agent.Queue{}
}
