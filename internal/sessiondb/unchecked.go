package sessiondb

import (
	"slices"
	"time"

	"klatch/proto"
)

// uncheckedMemory is how long a node reports a save that named no snapshot.
const uncheckedMemory = 15 * time.Minute

// NoteUnchecked records that an application of the tenant has saved without a [rules.Snapshot], as a hand-made
// client of the HTTP API may. Such an application looks healthy, but is open to write skew.
func (m *Manager) NoteUnchecked() { m.unchecked.Store(m.tenant, m.Now()) }

// Unchecked returns the sorted names of all tenants for which NoteUnchecked was called recently on this node.
func (m *Manager) Unchecked() (tenants []string) {
	for tenant, last := range m.unchecked.Range {
		if m.Now().Sub(last.(time.Time)) < uncheckedMemory {
			tenants = append(tenants, proto.TenantName(tenant.(string)))
		}
	}
	slices.Sort(tenants)
	return tenants
}
