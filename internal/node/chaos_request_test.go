package node_test

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"

	"klatch/proto"
	"klatch/session"
)

// This file has the two ways in which a simulated client reaches a node: the HTTP API, and a program's handler.

// A site is a tenant as its clients know it.
type site struct{ tenant, host string }

var (
	defaultSite = site{proto.DefaultTenant, "www.example"}
	shopSite    = site{"shop", "shop.example"}
	sites       = []site{defaultSite, shopSite}
)

// key returns the key of a record of a site.
func (p *process) key(of site, kind proto.Kind, id string) (proto.Key, error) {
	t, err := p.tenants.ByName(of.tenant)
	if err != nil {
		return proto.Key{}, err
	}
	return proto.NewKey(t.Space, kind, id), nil
}

var (
	errDown    = errors.New("the node is down")
	errCrashed = errors.New("the node has crashed during the request")
)

// serve runs a request, for which a graceful shutdown waits. p is nil while its machine is down.
func (p *process) serve(request func() error) error {
	if p == nil || p.drained.Load() {
		return errDown
	}
	p.requests.Add(1)
	defer p.requests.Add(-1)
	err := request()
	if p.store.dead.Load() {
		return errCrashed
	}
	return err
}

// newRequest is like httptest.NewRequest, which would take much of a simulation's time.
func newRequest(ctx context.Context, at site, method, path, body string) *http.Request {
	r, err := http.NewRequestWithContext(ctx, method, path, strings.NewReader(body))
	if err != nil {
		panic(err)
	}
	r.Header.Set("Klatch-Client", "test")
	r.Host = at.host
	r.RequestURI = path
	r.RemoteAddr = "127.0.0.1:1"
	return r
}

// apiError is a problem document.
type apiError struct {
	Status         int
	Type, Detail   string
	CurrentVersion string
}

func (e *apiError) Error() string { return e.name() + ": " + e.Detail }
func (e *apiError) name() string  { return strings.TrimPrefix(e.Type, "urn:klatch:error:") }

// reply is an HTTP response.
type reply struct{ *httptest.ResponseRecorder }

func (r reply) err() error {
	if r.Code < http.StatusBadRequest {
		return nil
	}
	refused := new(apiError)
	return cmp.Or[error](json.Unmarshal(r.Body.Bytes(), refused), refused)
}

// version returns the version in a header, or zero.
func (r reply) version(header string) proto.Version { return parseVersion(r.Header().Get(header)) }

func parseVersion(text string) proto.Version {
	version, _ := proto.ParseVersion(strings.Trim(text, `"`))
	return version
}

func (r reply) unconfirmed() []string {
	return strings.Fields(strings.ReplaceAll(r.Header().Get("Klatch-Unconfirmed"), ",", " "))
}

// call sends a request such as "GET /v1/session" to the HTTP API. Each header is "Name: value", or empty.
func (p *process) call(ctx context.Context, at site, request, body string, headers ...string) (reply, error) {
	method, path, _ := strings.Cut(request, " ")
	r := newRequest(ctx, at, method, path, body)
	r.Header.Set("Content-Type", "application/json")
	for _, header := range headers {
		if name, value, ok := strings.Cut(header, ": "); ok {
			r.Header.Set(name, value)
		}
	}
	response := reply{httptest.NewRecorder()}
	p.api.ServeHTTP(response, r)
	return response, response.err()
}

func ifMatch(version proto.Version) string {
	if version == 0 {
		return ""
	}
	return `If-Match: "` + version.String() + `"`
}

func after(version proto.Version) string {
	if version == 0 {
		return ""
	}
	return "Klatch-After: " + version.String()
}

// A handler is a page of a Go program. ctx is that of the request.
type handler func(ctx context.Context, s *session.Current) error

// visit requests a page through the node's middleware, and returns the cookie that the browser has afterwards.
func (p *process) visit(ctx context.Context, at site, cookie string, page handler) (_ string, err error) {
	r := newRequest(ctx, at, http.MethodPost, "/", "")
	if cookie != "" {
		r.AddCookie(&http.Cookie{Name: "klatch", Value: cookie})
	}
	response := reply{httptest.NewRecorder()}
	p.public.Middleware(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		s := session.From(r)
		if err = s.Load(r.Context()); err == nil {
			err = page(r.Context(), s)
		}
	})).ServeHTTP(response, r)
	if set, err := http.ParseSetCookie(response.Header().Get("Set-Cookie")); err == nil {
		cookie = set.Value
	}
	return cookie, cmp.Or(err, response.err())
}
