package console

import (
	"errors"

	"github.com/dustin/go-humanize/english"
	"go.uber.org/zap"

	"klatch/internal/admin/page"
	"klatch/internal/node"
	"klatch/internal/sessiondb"
)

// sessionDetails is the data of the Session page.
type sessionDetails struct {
	ID         string
	Session    *sessiondb.Session // nil if expired, deleted or unknown
	Attributes *page.Values       // nil if there are none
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
	s, err := readSession(r, tenant, id)
	if err != nil {
		return nil, err
	}
	details := sessionDetails{ID: id, Session: s}
	if s != nil && s.Len() > 0 {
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

// readSession loads a session without resetting its idle timeout. It returns nil if there is none.
func readSession(r page.Request, tenant *node.Tenant, id string) (*sessiondb.Session, error) {
	s, err := tenant.Sessions.Load(r.Context(), id, sessiondb.LoadOptions{Level: sessiondb.Latest, Passive: true})
	if errors.Is(err, sessiondb.ErrNotFound) {
		return nil, nil
	}
	return s, err
}
