package admin

import (
	"context"
	"time"

	"klatch/internal/document"
	"klatch/internal/node"
	"klatch/internal/record/pager"
	"klatch/internal/sessiondb"
	"klatch/internal/sessiondb/browse"
)

// Session describes a session in a listing.
type Session struct {
	ID         string    `json:"id"`
	User       string    `json:"user"`
	Label      string    `json:"label,omitempty"`
	Route      string    `json:"route"`
	Created    time.Time `json:"created"`
	LastAccess time.Time `json:"lastAccess"`
	Expires    time.Time `json:"expires,omitzero"`
	Bytes      int       `json:"bytes"`

	Application string `json:"application,omitempty"`
}

// ListSessions returns a page of a tenant's live sessions.
func ListSessions(
	ctx context.Context, m *sessiondb.Manager, f browse.Filter, p pager.Paging,
) (pager.Page[Session], error) {
	page, err := browse.Of(m.Scope).Page(ctx, f, p)
	return convert(page, func(s browse.Summary) Session {
		return Session{
			ID: s.ID, User: s.User, Label: s.Label, Route: s.Route, Bytes: s.Bytes, Application: s.Application,
			Created: s.Created.UTC(), LastAccess: s.LastAccess.UTC(), Expires: s.Expires.UTC(),
		}
	}), err
}

// User describes a logged-in user in a listing.
type User struct {
	Name       string    `json:"name"`
	Sessions   int       `json:"sessions"`
	LoggedIn   time.Time `json:"loggedIn"`
	LastAccess time.Time `json:"lastAccess"`
}

// ListUsers returns a page of a tenant's logged-in users whose names start with prefix.
func ListUsers(ctx context.Context, m *sessiondb.Manager, prefix string, p pager.Paging) (pager.Page[User], error) {
	page, err := browse.Of(m.Scope).Users(ctx, prefix, p)
	return convert(page, func(u browse.UserSummary) User {
		return User{Name: u.Name, Sessions: u.Sessions, LoggedIn: u.LoggedIn.UTC(), LastAccess: u.LastAccess.UTC()}
	}), err
}

// Document describes a document in a listing.
type Document struct {
	ID          string    `json:"id"`
	Version     string    `json:"version"`
	ContentType string    `json:"contentType"`
	Bytes       int       `json:"bytes"`
	Modified    time.Time `json:"modified"`
	Expires     time.Time `json:"expires,omitzero"`
}

// ListDocuments returns a page of a tenant's documents whose IDs start with prefix.
func ListDocuments(ctx context.Context, t *node.Tenant, prefix string, p pager.Paging) (pager.Page[Document], error) {
	page, err := t.Documents.Browse(ctx, prefix, p)
	return convert(page, func(d document.Summary) Document {
		return Document{
			ID: d.ID, Version: d.Version.String(), ContentType: d.ContentType, Bytes: d.Bytes,
			Modified: d.Version.Time().UTC(), Expires: d.Expires.UTC(),
		}
	}), err
}

func convert[From, To any](page pager.Page[From], item func(From) To) pager.Page[To] {
	items := make([]To, len(page.Items))
	for i, from := range page.Items {
		items[i] = item(from)
	}
	return pager.Page[To]{Items: items, Next: page.Next}
}
