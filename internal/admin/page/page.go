// Package page is the contract between the console and the modules that add pages to it. A module declares its pages
// and actions in a [Set]. The console authenticates the visitor, checks the permission, renders the template, asks for
// confirmation and writes the audit log.
package page

import (
	"cmp"
	"io/fs"
	"net/http"
	"net/url"

	"klatch/internal/access"
	"klatch/internal/admin"
	"klatch/internal/node"
	"klatch/proto"
)

// Set is a module's part of the console.
type Set struct {
	// Templates has a file pages/NAME.html for each page, where NAME is the page's path with dashes between its
	// elements. The file defines the template "main", which finds the page's data in .Data.
	Templates fs.FS
	Pages     []Page
	Actions   []Action
}

// Loader returns a template's data. Errors are shown to the visitor; see [BadInput].
type Loader func(Request) (any, error)

// Page is a console page. The navigation has a tab for each page whose path has a single element.
type Page struct {
	Path  string
	Title string
	Need  admin.Permission

	Live bool // an open page is updated, for which Load runs four times a second; only for cluster-wide pages
	Form bool // has a button that posts to the page itself; see Request.Posted
	Data bool // shows a tenant's data; the navigation keeps the tenant between these pages

	// InUse, if set, reports whether the page's feature is in use. Otherwise the page has no tab.
	InUse func() bool

	Load Loader
	// Find, if set, handles a form that is posted to Path + "/find", because its input may be secret. It returns the
	// URL of the page to show.
	Find func(Request) (string, error)
}

// Action is an operation that a visitor can perform. GET on its path shows a confirmation prompt, and POST executes it.
// The visitor then returns to the page that the first element of the path names.
type Action struct {
	Path string
	Need admin.Permission
	// Refills is set if a form on the action's page sends the query. After an error, that page gets the query too.
	Refills bool
	// Prepare validates the query and describes what will happen. It changes nothing.
	Prepare func(Request) (Plan, error)
}

// The paths of the actions that purge HTTP responses. The Cache page offers them if a module provides them.
const (
	PurgePath    = "/cache/purge"
	PurgeAllPath = "/cache/purge-all" // those of all tenants
)

// Plan is a validated action with its confirmation prompt.
type Plan struct {
	Title string // for example, "Drain n2?"
	Text  string // what will happen
	Do    string // button label
	Done  string // what has happened, and for which tenant
	// Subject, if set, replaces the query in the audit log, because that is opaque or may contain a secret.
	Subject string
	Back    string // if set, replaces the URL of the action's page
	// Run executes the action and returns a note to show after Done. Without one, the visitor goes straight back.
	Run func() (note string, err error)
}

// Request is an authorized request for a page or an action. Its form is parsed, and its context has a timeout.
type Request struct {
	*http.Request
	Query  url.Values
	Admin  *admin.Service
	Caller *access.Token
	// Selected names the tenant on which the caller has the permission. It is empty if the caller has it on all
	// tenants and has chosen none.
	Selected string
	// Posted is set for the one view that follows a click on the button of a [Page] with Form, but not for a reload.
	Posted bool
}

// TenantName returns the name of the tenant whose data the page shows.
func (r Request) TenantName() string { return cmp.Or(r.Selected, proto.DefaultTenant) }

// Tenant returns the tenant whose data the page shows.
func (r Request) Tenant() (*node.Tenant, error) { return r.Admin.Tenants.ByName(r.Selected) }

// Receipt describes which nodes have acknowledged a change, as the result of [Plan.Run]. It passes err through.
func (r Request) Receipt(unconfirmed []string, err error) (string, error) {
	return r.Admin.Receipt(unconfirmed).Summary(), err
}

// InputError is an error that the request caused.
type InputError struct{ error }

// BadInput marks err as an [InputError].
func BadInput(err error) error { return InputError{err} }
