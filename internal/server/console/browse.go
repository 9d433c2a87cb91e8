package console

import (
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"unicode/utf8"

	"go.uber.org/zap"

	"klatch/internal/record/pager"
)

// maxShown is the display limit for a revealed value, in characters.
const maxShown = 4000

// listing is one page of a list. The template "list" renders its filter form, notices, empty state and page links, and
// leaves the table's content to the template "rows", which the page defines. Both receive the listing.
type listing struct {
	// Set by request.list.
	Noun    string // what is listed, in the plural
	Tenant  string
	Filters []filter
	pager.Paging
	path  string
	query url.Values

	// Set by the page, mostly through fill.
	Rows   any    // a slice
	Next   string // cursor of the next page; empty on the last one
	PostTo string // if set, the filter form is posted to this path, because its input may be secret
	Masked bool   // a part of the prefix filter is masked
}

// filter is a field of a list's filter form.
type filter struct {
	Name    string // query parameter
	Label   string
	Hint    string   // placeholder of a text field
	Short   bool     // the text field needs little room
	Choices []choice // if set, the field is a menu, which also offers "any"
	Value   string   // set by request.list
}

// choice is an entry in a filter's menu.
type choice struct{ Value, Label string }

// list returns a listing without rows for the request's filters, cursor and limit.
func (r request) list(noun string, filters ...filter) (*listing, error) {
	l := &listing{
		Noun: noun, Tenant: r.Tenant(), path: r.URL.Path, query: url.Values{"tenant": {r.Tenant()}},
		Paging: pager.Paging{Cursor: r.query.Get("cursor"), Limit: pager.DefaultLimit},
	}
	for _, f := range filters {
		f.Value = r.query.Get(f.Name)
		if f.Value != "" {
			if f.Choices != nil && !slices.ContainsFunc(f.Choices, func(c choice) bool { return c.Value == f.Value }) {
				return nil, badInput{fmt.Errorf("the %s filter has no choice %.64q", f.Name, f.Value)}
			}
			l.query.Set(f.Name, f.Value)
		}
		l.Filters = append(l.Filters, f)
	}
	if text := r.query.Get("limit"); text != "" {
		var err error
		if l.Limit, err = strconv.Atoi(text); err != nil || l.Limit < 1 || l.Limit > pager.MaxLimit {
			return nil, badInput{fmt.Errorf("the limit must be a number from 1 to %d", pager.MaxLimit)}
		}
		l.query.Set("limit", text)
	}
	return l, nil
}

// fill makes a page of records the content of l, and returns l.
func fill[T any](l *listing, page pager.Page[T]) *listing {
	l.Rows, l.Next = page.Items, page.Next
	return l
}

// Filtered reports whether any filter is set.
func (l *listing) Filtered() bool {
	return slices.ContainsFunc(l.Filters, func(f filter) bool { return f.Value != "" })
}

// Whole reports whether l is the whole list: its only page, without filters.
func (l *listing) Whole() bool { return l.Cursor == "" && l.Next == "" && !l.Filtered() }

// Link returns the URL of the page at the given cursor, with the same filters.
func (l *listing) Link(cursor string) string {
	query := maps.Clone(l.query)
	if cursor != "" {
		query.Set("cursor", cursor)
	}
	return l.path + "?" + query.Encode()
}

// values is the part of a detail page that is hidden until the visitor reveals it. The template "values" renders it.
type values struct {
	Title    string
	Node     string
	Revealed bool
	List     []value
}

// value is a revealed value, formatted for display.
type value struct {
	Name, Text string // Name is empty for a record's only value
	Bytes      uint64
}

// newValue formats data, truncating it if necessary.
func newValue(name string, data []byte) value {
	format := "%.*s"
	if !utf8.Valid(data) {
		format = "%.*q"
	}
	if utf8.RuneCount(data) > maxShown {
		format += " …"
	}
	return value{name, fmt.Sprintf(format, maxShown, data), uint64(len(data))}
}

// reveal returns hidden values, unless the request is a POST with the admin scope. Then it calls read, and writes an
// audit log entry in which subject identifies the record. The page must have its form field set.
func (r request) reveal(title string, subject zap.Field, read func() ([]value, error)) (*values, error) {
	v := &values{Title: title, Node: r.Node, Revealed: r.Method == http.MethodPost && r.Admin()}
	if !v.Revealed {
		return v, nil
	}
	var err error
	v.List, err = read()
	r.audit("values revealed in the console", zap.String("tenant", r.Tenant()), subject, zap.Error(err))
	return v, err
}
