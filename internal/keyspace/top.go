package keyspace

import (
	"context"
	"strings"

	"klatch/internal/record"
	"klatch/internal/sys/redact"
	"klatch/proto"
)

// maskedName implements record.Kind.Name. A tombstone has no name.
func maskedName(key proto.Key, r *revision) (name string, visible bool) {
	if _, _, visible = splitID(key.ID); visible && r != nil {
		name = strings.Clone(redact.Name(r.record.Name)) // it may share memory with the value
	}
	return name, visible
}

// measure implements record.Kind.Measure for all tenants. The root of a paged value accounts for its pages.
func (m *Manager) measure(ctx context.Context, key proto.Key, r *revision) (bytes int64, err error) {
	database, _, ok := splitID(key.ID)
	if !ok {
		return 0, nil
	}
	key.ID = flushIDs[database]
	flush, ok := m.table.Peek(key) // a hit for each record would distort the hit rate
	if !ok {
		if flush, err = m.Tenant(key.Tenant, 0).read(ctx, key.ID, record.Want{}); err != nil {
			return 0, err
		}
	}
	var flushed proto.Version
	if flush != nil {
		flushed = flushVersion(&flush.Value.record)
	}
	if v := r.value(m.records.Now(), flushed); v != nil {
		bytes = int64(Size(v))
	}
	return bytes, nil
}

// Refused reports that a client could not create a key because it exists. If the key may be a lock, that counts as
// contention once the transaction has committed.
func (u *Txn) Refused(database int, name []byte) {
	if v := u.used[txnKey{database, string(name)}]; v != nil && v.now != nil && isLock(v.now) {
		u.AfterCommit(0, func() { u.manager.table.Waited(v.key, &revision{record: Value{Name: v.name}}) })
	}
}

// Identify returns the ID, the database and the name of a key in a ranking. If its masked name is unknown, as for a key
// that does not exist, the prefix in the ID stands for it.
func Identify(id, name string) Summary {
	database, prefix, _ := splitID(id)
	if name == "" {
		shown, _, _ := strings.Cut(redact.Name(prefix), redact.Ellipsis)
		name = shown + redact.Ellipsis
	}
	return Summary{ID: id, SecretID: !strings.HasPrefix(name, prefix), Database: database, Name: name}
}
