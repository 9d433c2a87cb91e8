package table

import (
	"context"
	"errors"

	"klatch/internal/record"
	"klatch/internal/sessiondb/rules"
)

// TakeFromTwin returns the session for a request that has brought the cookie of entry, with the guest's values that a
// double click on a login has left in another session; see rules/twin.go. proof is that of the request's earlier read,
// if any. If the store fails, the request does without the values, and the next one tries again.
func (t *Sessions) TakeFromTwin(ctx context.Context, entry *Entry, proof string) *Entry {
	key := entry.Value.Key
	if !entry.Value.HasTwin() || rules.ParseOrigin(proof).ID == key.ID {
		return entry
	}
	ctx = record.WithoutOperation(ctx)
	var twin *Entry
	p, result, err := t.Run(ctx,
		func(record.Level) (rules.Fetched, error) {
			read, err := t.ReadChain(ctx, key, record.Latest)
			if err != nil || !read.Chain[0].Value.HasTwin() {
				return read, err
			}
			twin, err = t.Fetch(ctx, rules.SessionKey(key.Tenant, read.Chain[0].Value.Twin.ID), t.Want(record.Latest))
			if errors.Is(err, rules.ErrNotFound) {
				twin, err = nil, nil
			}
			return read, err
		},
		func(read rules.Fetched) (rules.Plan, error) {
			return t.Rules().TakeFromTwin(read.Chain[0], ForRules(twin), NewNonce()), nil
		})
	if err != nil {
		return entry
	}
	if len(p.Confirm) > 0 {
		t.records.Confirm(ctx, p.Confirm...)
	}
	return result
}
