package page

import (
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"unicode/utf8"

	"go.uber.org/zap"

	"klatch/internal/access"
	"klatch/internal/record/pager"
)

// maxShown is the display limit for a revealed value, in characters.
const maxShown = 4000

// Listing is one page of a list. The template "list" renders its filter form, notices, empty state and page links, and
// leaves the table's content to the template "rows", which the page defines. Both receive the listing.
type Listing struct {
	// Set by Request.List.
	Noun    string // what is listed, in the plural
	Tenant  string
	Filters []Filter
	pager.Paging
	path  string
	Query url.Values // the tenant, the filters and the limit

	// Set by the page, mostly through Fill.
	Rows   any    // a slice
	Next   string // cursor of the next page; empty on the last one
	PostTo string // if set, the filter form is posted to this path, because its input may be secret
}

// Filter is a field of a list's filter form.
type Filter struct {
	Name    string // query parameter
	Label   string
	Hint    string   // placeholder of a text field
	Choices []Choice // if set, the field is a menu, which also offers "any"
	Value   string   // set by Request.List
}

// Choice is an entry in a filter's menu.
type Choice struct{ Value, Label string }

// List returns a listing without rows for the request's filters, cursor and limit.
func (r Request) List(noun string, filters ...Filter) (*Listing, error) {
	l := &Listing{
		Noun: noun, Tenant: r.TenantName(), path: r.URL.Path, Query: url.Values{"tenant": {r.TenantName()}},
		Paging: pager.Paging{Cursor: r.Query.Get("cursor"), Limit: pager.DefaultLimit},
	}
	for _, f := range filters {
		f.Value = r.Query.Get(f.Name)
		if f.Value != "" {
			if f.Choices != nil && !slices.ContainsFunc(f.Choices, func(c Choice) bool { return c.Value == f.Value }) {
				return nil, BadInput(fmt.Errorf("the %s filter has no choice %.64q", f.Name, f.Value))
			}
			l.Query.Set(f.Name, f.Value)
		}
		l.Filters = append(l.Filters, f)
	}
	if text := r.Query.Get("limit"); text != "" {
		var err error
		if l.Limit, err = strconv.Atoi(text); err != nil || l.Limit < 1 || l.Limit > pager.MaxLimit {
			return nil, BadInput(fmt.Errorf("the limit must be a number from 1 to %d", pager.MaxLimit))
		}
		l.Query.Set("limit", text)
	}
	return l, nil
}

// Fill makes a page of records the content of l, and returns l.
func Fill[T any](l *Listing, page pager.Page[T]) *Listing {
	l.Rows, l.Next = page.Items, page.Next
	return l
}

// Filtered reports whether any filter is set.
func (l *Listing) Filtered() bool {
	return slices.ContainsFunc(l.Filters, func(f Filter) bool { return f.Value != "" })
}

// Whole reports whether l is the whole list: its only page, without filters.
func (l *Listing) Whole() bool { return l.Cursor == "" && l.Next == "" && !l.Filtered() }

// Link returns the URL of the page at the given cursor, with the same filters.
func (l *Listing) Link(cursor string) string {
	query := maps.Clone(l.Query)
	if cursor != "" {
		query.Set("cursor", cursor)
	}
	return l.path + "?" + query.Encode()
}

// Values is the part of a detail page that is hidden until the visitor reveals it. The template "values" renders it.
type Values struct {
	Title    string
	Node     string
	Revealed bool
	List     []Value
}

// Value is a revealed value, formatted for display.
type Value struct {
	Name, Text string // Name is empty for a record's only value
	Bytes      uint64
}

// NewValue formats data, truncating it if necessary.
func NewValue(name string, data []byte) Value {
	format := "%.*s"
	if !utf8.Valid(data) {
		format = "%.*q"
	}
	if utf8.RuneCount(data) > maxShown {
		format += " …"
	}
	return Value{name, fmt.Sprintf(format, maxShown, data), uint64(len(data))}
}

// Reveal returns hidden values, unless the request is a POST with the admin scope. Then it calls read, and writes an
// audit log entry in which subject identifies the record. The page must have its Form field set.
func (r Request) Reveal(title string, subject zap.Field, read func() ([]Value, error)) (*Values, error) {
	v := &Values{Title: title, Node: r.Admin.Node.Name()}
	v.Revealed = r.Method == http.MethodPost && r.Caller.Allows(access.Admin, r.Selected)
	if !v.Revealed {
		return v, nil
	}
	var err error
	v.List, err = read()
	access.Audit(r.Admin.Logger, r.Caller.Name, r.RemoteAddr, "values revealed in the console",
		zap.String("tenant", r.TenantName()), subject, zap.Error(err))
	return v, err
}
