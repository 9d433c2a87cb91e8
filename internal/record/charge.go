package record

import (
	"klatch/internal/record/quota"
	"klatch/store"
)

// charge returns the effect of a write on its tenant's quota.
func (t *Table[V]) charge(w *Write[V]) quota.Charge {
	if w.Charge.Tenant != "" {
		return w.Charge
	}
	c := quota.Charge{Tenant: w.Key.Tenant, Class: quota.ClassOf(w.Key.Kind), New: t.weigh(w.Value)}
	switch w.Base.cas() {
	case store.Absent:
	case store.Any: // the old value is unknown
		c.Old = c.New
	default:
		c.Old = t.weigh(w.Base.Value)
	}
	return c
}

func (t *Table[V]) weigh(value V) int64 {
	if t.kind.Weigh != nil {
		return int64(t.kind.Weigh(value))
	}
	return int64(value.Size())
}
