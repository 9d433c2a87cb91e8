package table

import (
	"context"

	"klatch/internal/record"
	"klatch/internal/sessiondb/rules"
	"klatch/proto"
)

// Scope is the part of a node's sessions that one application of one tenant sees. The other packages of sessiondb are
// handles around it. A Scope is passed by value, and is safe for concurrent use.
type Scope struct {
	Sessions    *Sessions
	Records     *record.Engine
	Tenant      string          // the tenant's key prefix in the store
	Settings    *rules.Settings // with the defaults applied; do not modify them
	Application rules.Application
}

// Scope returns the scope of all applications of a tenant. An unknown tenant gets the settings of the default one.
func (t *Sessions) Scope(tenant string) Scope {
	return Scope{Sessions: t, Records: t.records, Tenant: tenant, Settings: t.settingsOf(tenant)}
}

func (t *Sessions) settingsOf(tenant string) *rules.Settings {
	if known, ok := t.tenants.Load(tenant); ok {
		return known.(*rules.Settings)
	}
	return t.defaults
}

// SetTenant sets the settings of the tenant's later scopes.
func (t *Sessions) SetTenant(tenant string, settings *rules.Settings) {
	t.tenants.Store(tenant, settings)
}

// RemoveTenant forgets a tenant's settings, and stops its timers.
func (t *Sessions) RemoveTenant(tenant string) {
	t.tenants.Delete(tenant)
	t.Deadlines.CancelFunc(func(key proto.Key) bool { return key.Tenant == tenant })
}

// replicates reports whether to send replicas of the records of key's tenant. With sticky routing, peers would use them
// only after a failover, so none are sent by default.
func (t *Sessions) replicates(key proto.Key) bool {
	return t.records.ReplicateAlways || !t.settingsOf(key.Tenant).Sticky
}

// Key returns the key of a session.
func (s Scope) Key(id string) proto.Key { return rules.SessionKey(s.Tenant, id) }

// UserKey returns the key of a user.
func (s Scope) UserKey(name string) proto.Key { return rules.UserKey(s.Tenant, name) }

// Rules returns the rules of the present moment.
func (s Scope) Rules() rules.Rules {
	return rules.Rules{Common: s.Sessions.Rules(), Settings: s.Settings, Application: s.Application}
}

// Fetch is like [Sessions.Fetch], but returns ErrNotFound for a record that the application does not see. The IDs
// that replace an ID belong to the same application, so only the start of a chain needs this check.
//
// It follows forwards; see rules/forward.go. origin is the ID of the session that the request has read before, if any.
func (s Scope) Fetch(ctx context.Context, key proto.Key, origin string, want record.Want) (*Entry, error) {
	t := s.Sessions
	entry, err := t.Fetch(ctx, key, want)
	switch {
	case err != nil:
		return nil, err
	case !s.Application.Sees(entry.Value.Session):
		return nil, rules.ErrNotFound
	case !entry.Value.Forwards(origin):
		return entry, nil
	}
	target, err := s.Fetch(ctx, entry.Value.SuccessorKey(), origin, want)
	if err != nil {
		return nil, err
	}
	if p, due := t.Rules().KeepForward(ForRules(entry), target.Value); due {
		t.Touches.Writers.Try(touchTimeout, func(ctx context.Context) {
			_, _ = t.Commit(ctx, record.Latest, p, false) // on failure, the next request tries again
		})
	}
	return target, nil
}

// ReadChain is like [Sessions.ReadChain] for an ID of the application. origin is as for Fetch.
func (s Scope) ReadChain(ctx context.Context, id, origin string, level record.Level) (rules.Fetched, error) {
	entry, err := s.Fetch(ctx, s.Key(id), origin, s.Sessions.Want(level))
	if err != nil {
		return rules.Fetched{}, err
	}
	return s.Sessions.chainFrom(ctx, entry, level)
}
