package console

import (
	"errors"
	"fmt"
	"unicode/utf8"

	"go.uber.org/zap"

	"klatch/internal/access"
	"klatch/internal/admin/page"
	"klatch/internal/node"
	"klatch/internal/sessiondb"
	"klatch/internal/sessiondb/rules"
)

// sessionDetails is the data of the Session page.
type sessionDetails struct {
	ID         string
	Session    *sessiondb.Session // nil if expired, deleted or unknown
	Attributes []attribute        // nil until the visitor reveals them
}

// attribute is a revealed attribute, formatted for display.
type attribute struct {
	Name, Text string
	Bytes      int
}

// maxShown is the display limit for an attribute, in characters.
const maxShown = 4000

// newAttribute formats data, truncating it if necessary.
func newAttribute(name string, data []byte) attribute {
	format := "%.*s"
	if !utf8.Valid(data) {
		format = "%.*q"
	}
	if utf8.RuneCount(data) > maxShown {
		format += " …"
	}
	return attribute{name, fmt.Sprintf(format, maxShown, data), len(data)}
}

// showSession shows the session whose ID is in the query. Its form reveals the attributes, and writes an audit line.
func showSession(r page.Request) (any, error) {
	id := r.Query.Get("id")
	if !rules.ValidID(id) {
		return nil, page.BadInput(errors.New("this is not a session ID"))
	}
	tenant, err := r.Tenant()
	if err != nil {
		return nil, err
	}
	s, err := readSession(r, tenant, id)
	if err != nil {
		return nil, err
	}
	details := sessionDetails{ID: id, Session: s}
	if s != nil && r.Posted {
		access.Audit(r.Admin.Logger, r.Caller.Name, r.RemoteAddr, "values revealed in the console",
			zap.String("tenant", tenant.Name), zap.String("session", id))
		for name, v := range s.All() {
			details.Attributes = append(details.Attributes, newAttribute(name, v.Data))
		}
	}
	return details, nil
}

// readSession loads a session without resetting its idle timeout. It returns nil if there is none.
func readSession(r page.Request, tenant *node.Tenant, id string) (*sessiondb.Session, error) {
	s, err := tenant.Sessions.Load(r.Context(), id, sessiondb.LoadOptions{Level: sessiondb.Latest, Passive: true})
	if errors.Is(err, rules.ErrNotFound) {
		return nil, nil
	}
	return s, err
}
