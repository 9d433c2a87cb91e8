package sessionhttp

import (
	"context"
	"errors"
	"net/http"
	"reflect"

	"klatch/internal/sessiondb"
)

// ErrTenantRequired is documented as klatch.ErrTenantRequired.
var ErrTenantRequired = errors.New("the cluster has tenants, but the context has none: " +
	"wrap the handler in Node.Middleware, or name the tenant with Node.Tenant")

// Tenants selects the tenant for each call of a session.Manager.
type Tenants interface {
	// OfContext returns the sessions of the tenant of ctx.
	OfContext(ctx context.Context) (*sessiondb.Manager, error)
	// OfRequest returns the tenant of r. It reports a failure in Binding.TenantErr.
	OfRequest(r *http.Request) *Binding
}

// Handle is the type from which session.Manager is defined. klatch's own packages convert between the two, so package
// session needs no public constructor or accessor that programs could not use.
type Handle struct {
	tenants any // a Tenants; see docs/contributing/architecture.md#keeping-klatch-cheap-to-import
}

// NewHandle returns a handle for tenants.
func NewHandle(tenants Tenants) *Handle { return &Handle{tenants} }

// Tenants returns the argument of [NewHandle].
func (h *Handle) Tenants() Tenants { return h.tenants.(Tenants) }

// Binding is one tenant's sessions and its policy. As [Tenants], it always selects itself.
type Binding struct {
	DB     *sessiondb.Manager
	Policy *Policy     // from WithDefaults; shared by the tenants that have no settings of their own
	Key    *ContextKey // finds this Binding in the context of a request
	Space  string      // the tenant's storage space, which unlike its name is never reused
	// TenantErr is set if the tenant could not be determined. A request's session then fails to load with it, so only a
	// handler that does not use the session succeeds. DB supplies only the settings.
	TenantErr error
}

// OfContext implements [Tenants].
func (b *Binding) OfContext(context.Context) (*sessiondb.Manager, error) { return b.DB, b.TenantErr }

// OfRequest implements [Tenants].
func (b *Binding) OfRequest(*http.Request) *Binding { return b }

// ContextKey is the key of a request's [Binding]. Each node has its own, because the nodes in one process may belong to
// different clusters. A nil *Binding under the key means that the context may serve any tenant.
type ContextKey struct{ _ byte } // pointers to empty structs may be equal

// ContextValue returns the value of key in the context of a request that b serves. parent is the request's context
// outside the middleware.
func (b *Binding) ContextValue(parent context.Context, key *ContextKey) *Binding {
	if key == b.Key {
		return b
	}
	outer, _ := parent.Value(key).(*Binding)
	return outer
}

// Lookup returns the Binding that the node's middleware has put into ctx, or nil. inRequest is false if nothing
// indicates that ctx serves a request.
func (k *ContextKey) Lookup(ctx context.Context) (b *Binding, inRequest bool) {
	if b, ok := ctx.Value(k).(*Binding); ok {
		return b, true
	}
	if r := GinRequest(ctx); r != nil {
		b, _ := r.Context().Value(k).(*Binding)
		return b, true
	}
	return nil, ctx.Value(http.ServerContextKey) != nil
}

// WithoutTenant returns a context for work whose result all tenants share.
func WithoutTenant(ctx context.Context) context.Context { return withoutTenant{ctx} }

type withoutTenant struct{ context.Context }

func (c withoutTenant) Value(key any) any {
	if _, ok := key.(*ContextKey); ok {
		return (*Binding)(nil)
	}
	return c.Context.Value(key)
}

// GinRequest returns the request of the *gin.Context that ctx is or derives from, or nil. By default, a gin.Context
// does not expose the values of its request's context.
func GinRequest(ctx context.Context) *http.Request {
	const key = "_gin-gonic/gin/contextkey" // gin.ContextKey
	c := reflect.Indirect(reflect.ValueOf(ctx.Value(key)))
	if c.Kind() != reflect.Struct {
		return nil
	}
	field := c.FieldByName("Request")
	if !field.IsValid() {
		return nil
	}
	r, _ := reflect.TypeAssert[*http.Request](field)
	return r
}
