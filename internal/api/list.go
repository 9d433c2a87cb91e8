package api

import (
	"cmp"
	"math"
	"net/http"
	"strconv"
	"time"

	"klatch/internal/admin"
	"klatch/internal/document"
	"klatch/internal/http/problem"
	"klatch/internal/record/pager"
	"klatch/internal/session"
)

// Listing returns an operation that pages through the selected tenant's data.
func Listing(handle func(Call, pager.Paging) error, filters ...string) Operation {
	return feature(admin.ManageData, func(c Call) error {
		limit, err := c.Positive("limit", pager.MaxLimit)
		if err != nil {
			return err
		}
		return handle(c, pager.Paging{Cursor: c.URL.Query().Get("cursor"), Limit: limit})
	}, append(filters, "limit", "cursor")...)
}

// WritePage responds with a page whose items, converted by body, are in the field name.
func WritePage[T, B any](c Call, name string, page pager.Page[T], body func(T) B) error {
	items := make([]B, len(page.Items))
	for i, item := range page.Items {
		items[i] = body(item)
	}
	response := map[string]any{name: items}
	if page.Next != "" {
		response["next"] = page.Next
	}
	return c.WriteJSON(http.StatusOK, response)
}

// Positive parses a query parameter that is an integer from 1 to most. It returns zero if the parameter is absent.
func (c Call) Positive(name string, most int) (int, error) {
	text := c.URL.Query().Get(name)
	if text == "" {
		return 0, nil
	}
	n, err := strconv.Atoi(text)
	if err != nil || n < 1 || n > most {
		return 0, problem.BadRequest("Query parameter %s: use 1 to %d.", name, most)
	}
	return n, nil
}

// age parses a query parameter that is a finite duration. It returns zero if the parameter is absent.
func (c Call) age(name string) (time.Duration, error) {
	text := c.URL.Query().Get(name)
	if text == "" {
		return 0, nil
	}
	age, err := parseDuration(text)
	if err != nil || age <= 0 {
		return 0, problem.BadRequest("Query parameter %s: use a duration like 30m, or a number of seconds.", name)
	}
	return age, nil
}

// sessionItem is the JSON representation of a session in a listing.
type sessionItem struct {
	ID         string    `json:"id"`
	User       string    `json:"user"`
	Label      string    `json:"label,omitempty"`
	Route      string    `json:"route"`
	Created    time.Time `json:"created"`
	LastAccess time.Time `json:"lastAccess"`
	Expires    time.Time `json:"expires,omitzero"`
	Bytes      int       `json:"bytes"`
}

func (c Call) listSessions(paging pager.Paging) error {
	minAge, errMinAge := c.age("minAge")
	maxAge, errMaxAge := c.age("maxAge")
	minBytes, errMinBytes := c.Positive("minBytes", math.MaxInt32)
	if err := cmp.Or(errMinAge, errMaxAge, errMinBytes); err != nil {
		return err
	}
	if maxAge > 0 && minAge > maxAge {
		return problem.BadRequest("The minimum age %v exceeds the maximum age %v.", minAge, maxAge)
	}
	filter := session.Filter{User: c.URL.Query().Get("user"), MinAge: minAge, MaxAge: maxAge, MinBytes: minBytes}
	page, err := c.Sessions.Browse(c.Context(), filter, paging)
	if err != nil {
		return err
	}
	return WritePage(c, "sessions", page, func(s session.Summary) sessionItem {
		return sessionItem{
			ID: s.ID, User: s.User, Label: s.Label, Route: s.Route, Bytes: s.Bytes,
			Created: s.Created.UTC(), LastAccess: s.LastAccess.UTC(), Expires: s.Expires.UTC(),
		}
	})
}

// userItem is the JSON representation of a user in a listing.
type userItem struct {
	Name      string    `json:"name"`
	Sessions  int       `json:"sessions"`
	LastLogin time.Time `json:"lastLogin,omitzero"`
}

func (c Call) listUsers(paging pager.Paging) error {
	page, err := c.Sessions.Users().Browse(c.Context(), c.URL.Query().Get("prefix"), paging)
	if err != nil {
		return err
	}
	return WritePage(c, "users", page, func(u session.UserSummary) userItem {
		return userItem{Name: u.Name, Sessions: u.Sessions, LastLogin: u.LastLogin.UTC()}
	})
}

// documentItem is the JSON representation of a document in a listing.
type documentItem struct {
	ID          string    `json:"id"`
	Version     string    `json:"version"`
	ContentType string    `json:"contentType"`
	Bytes       int       `json:"bytes"`
	Modified    time.Time `json:"modified"`
	Expires     time.Time `json:"expires,omitzero"`
}

func (c Call) listDocuments(paging pager.Paging) error {
	page, err := c.Documents.Browse(c.Context(), c.URL.Query().Get("prefix"), paging)
	if err != nil {
		return err
	}
	return WritePage(c, "documents", page, func(d document.Summary) documentItem {
		return documentItem{
			ID: d.ID, Version: d.Version.String(), ContentType: d.ContentType, Bytes: d.Bytes,
			Modified: d.Version.Time().UTC(), Expires: d.Expires.UTC(),
		}
	})
}
