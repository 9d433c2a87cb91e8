package sessiondb

import (
	"errors"
	"time"

	"klatch/internal/sessiondb/races"
	"klatch/proto"
)

// This file reports the conflicts that rules_validate.go finds.

// racingMemory is how long after a conflict its tenant is named in the node's status.
const racingMemory = time.Hour

// NoteConflict records a save that has ended with result or err, if it was in conflict, and then sets the Warning of
// the result or the ConflictError. Other packages call it only after [Manager.ValidateDecoded].
func (m *Manager) NoteConflict(route races.Route, result *Result, err error) {
	entry := races.Entry{Route: route, Attribute: result.Attribute}
	warning := &result.Warning
	switch refusal, refused := errors.AsType[*ConflictError](err); {
	case refused && !refusal.Precondition:
		entry.Refused = 1
		entry.Attribute = refusal.Attribute
		warning = &refusal.Warning
	case err != nil, result.Outcome == Saved:
		return
	case result.Outcome == Overwritten:
		entry.Overwritten = 1
	default:
		entry.Dropped = 1
	}
	entry.Last = m.Now().UTC()
	*warning = m.conflicts.AddConflict(m.tenant, entry)
	if route.Framework == races.Go || route.Framework == races.GoAdapter {
		m.opts.OnConflict(m.TenantName(), *warning)
	}
}

// Conflicts returns what this node knows about the recent conflicts of the tenant with the given key prefix.
func (m *Manager) Conflicts(tenant string) []races.Entry { return m.conflicts.Entries(tenant, m.Now()) }

// Racing returns the names of all tenants that have had a conflict on this node in the last hour.
func (m *Manager) Racing() []string {
	tenants := m.conflicts.Tenants(m.Now().Add(-racingMemory))
	for i, tenant := range tenants {
		tenants[i] = proto.TenantName(tenant)
	}
	return tenants
}
