package node

import (
	"context"
	"fmt"
	"net/http"

	"klatch/internal/events"
	"klatch/internal/listener/authority"
	"klatch/internal/sessiondb"
	"klatch/internal/sessionhttp"
	"klatch/internal/tenant"
	"klatch/proto"
	"klatch/session"
)

// Scope selects the tenant for a call of the Go API; klatch.Tenant documents the rules. It looks the tenant up on every
// call, so a program can keep it while tenants are added, changed and removed.
type Scope struct {
	node  *Node
	named bool
	name  string
}

// RequestScope returns the scope that follows the tenant of the request.
func (n *Node) RequestScope() *Scope { return &Scope{node: n} }

// NamedScope returns the scope that always selects the tenant with the given name.
func (n *Node) NamedScope(name string) *Scope { return &Scope{node: n, named: true, name: name} }

// Tenant returns the tenant for a call with the context ctx.
func (s *Scope) Tenant(ctx context.Context) (*Tenant, error) {
	tenants := s.node.tenants
	if s.named {
		return tenants.named(s.name)
	}
	switch bound, inRequest := tenants.contextKey.Lookup(ctx); {
	case !inRequest:
		return tenants.Default(), nil
	case bound == nil:
		return tenants.only()
	case bound.TenantErr != nil:
		return nil, bound.TenantErr
	default:
		return tenants.inSpace(bound.Space)
	}
}

// OfContext implements sessionhttp.Tenants.
func (s *Scope) OfContext(ctx context.Context) (*sessiondb.Manager, error) {
	t, err := s.Tenant(ctx)
	if err != nil {
		return nil, err
	}
	return t.binding.DB, nil
}

// OfRequest implements sessionhttp.Tenants.
func (s *Scope) OfRequest(r *http.Request) *sessionhttp.Binding {
	t, err := s.tenantOf(r)
	if err != nil {
		return s.node.tenants.failing(err)
	}
	return &t.binding
}

// tenantOf is like Tenant, but uses the host of a request that has not passed through the middleware.
func (s *Scope) tenantOf(r *http.Request) (*Tenant, error) {
	tenants := s.node.tenants
	if bound, _ := tenants.contextKey.Lookup(r.Context()); s.named || bound != nil {
		return s.Tenant(r.Context())
	}
	host, err := authority.Parse(r.Host)
	if err != nil {
		return tenants.only()
	}
	return tenants.ByHost(host)
}

// Subscribe subscribes to topics of t, unless t has been removed. See events.ParseTopic for the syntax.
func (s *Scope) Subscribe(t *Tenant, topics []string) (*events.Subscriber, error) {
	if _, err := s.node.tenants.inSpace(t.Space); err != nil {
		return nil, err
	}
	parsed := make([]events.Topic, len(topics))
	for i, topic := range topics {
		var err error
		if parsed[i], err = events.ParseTopic(t.Space, topic); err != nil {
			return nil, err
		}
		parsed[i] = parsed[i].Of(s.node.tenants.application.Name())
	}
	return s.node.events.Subscribe(parsed, "")
}

// named is like ByName, but refuses the empty name, which is what a program has when it does not know the tenant.
func (s *Tenants) named(name string) (*Tenant, error) {
	t, err := s.ByName(name)
	if name == "" {
		err = tenant.ErrNotFound
	}
	if err != nil {
		return nil, fmt.Errorf("tenant %.80q: %w", name, err)
	}
	return t, nil
}

// inSpace returns the tenant with the given storage space. A later tenant of the same name does not match.
func (s *Tenants) inSpace(space string) (*Tenant, error) {
	t, err := s.named(proto.TenantName(space))
	if err == nil && t.Space != space {
		return nil, fmt.Errorf("tenant %q was removed: %w", t.Name, tenant.ErrNotFound)
	}
	return t, err
}

// only returns the default tenant if there is no other.
func (s *Tenants) only() (*Tenant, error) {
	if err := s.await(s.Loaded()); err != nil {
		return nil, err
	}
	if s.Len() > 0 {
		return nil, sessionhttp.ErrTenantRequired
	}
	return s.Default(), nil
}

// bind connects the session middleware to t. at is where t will be stored.
func (s *Tenants) bind(t, at *Tenant) {
	sessions := t.Sessions.For(s.application)
	t.binding = sessionhttp.Binding{DB: sessions, Policy: t.Policy, Key: &s.contextKey, Space: t.Space}
	t.middleware = session.Manager(*sessionhttp.NewHandle(&at.binding))
}

// failing returns the binding for a request whose tenant is unknown because of err.
func (s *Tenants) failing(err error) *sessionhttp.Binding {
	bound := s.Default().binding
	bound.TenantErr = err
	return &bound
}
