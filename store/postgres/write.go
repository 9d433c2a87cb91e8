package postgres

import (
	"cmp"
	"math/rand/v2"
	"time"

	"github.com/jackc/pgx/v5"

	"klatch/internal/concurrency/batch"
	"klatch/proto"
	"klatch/store"
)

// write is an entry in the writer's queue. It copies its arguments, because the caller may return before the writer is
// done.
type write struct {
	batch.Request

	key     []byte
	sql     string // empty for a barrier
	args    []any
	size    int       // length of the value
	token   store.CAS // the new CAS of a put
	lost    error     // result if no row changed; nil if that takes another read to determine
	durable bool

	pin       store.Pin
	changesID bool // the record is a store ID

	steps     []*write  // of a transaction, which has no statement of its own
	condition store.CAS // of a step
	checks    bool      // the step leaves its record as it is
}

func newPut(key proto.Key, value []byte, opts store.PutOptions) *write {
	w := &write{key: []byte(key.Wire()), size: len(value), token: newCAS(), durable: opts.Durability == store.Durable}
	w.changesID = key == proto.StoreIDKey(key.Tenant)
	value = append([]byte{}, value...) // never nil, which would be NULL
	w.args = []any{w.key, int64(w.token), value, microseconds(opts.TTL)}
	switch opts.CAS {
	case store.Any:
		w.sql = putAny
	case store.Absent:
		w.sql = putAbsent
		w.lost = store.ErrConflict
	default:
		w.sql = putExact
		w.args = append(w.args, int64(opts.CAS))
	}
	return w
}

// newDelete returns a durable write, because a failover must not resurrect a deleted record.
func newDelete(key proto.Key, cas store.CAS) *write {
	w := &write{key: []byte(key.Wire()), durable: true}
	if cas == store.Any {
		w.sql = deleteAny
		w.args = []any{w.key}
		w.lost = store.ErrNotFound
	} else {
		w.sql = deleteExact
		w.args = []any{w.key, int64(cas)}
	}
	return w
}

// newCAS returns a random CAS. Unlike a sequence, it does not repeat after a failover or a restore.
func newCAS() store.CAS {
	for {
		if cas := store.CAS(rand.Uint64()); cas != store.Any && cas != store.Absent {
			return cas
		}
	}
}

// All statements evaluate expiry against the server's clock only.
const (
	live  = `(expires IS NULL OR expires > clock_timestamp())`
	until = `clock_timestamp() + $4::bigint * interval '1 microsecond'` // NULL (no expiry) if $4 is NULL

	putAny = `INSERT INTO klatch.records AS r (key, cas, value, expires) VALUES ($1, $2, $3, ` + until + `)
		ON CONFLICT (key) DO UPDATE SET cas = excluded.cas, value = excluded.value, expires = excluded.expires`
	putAbsent = putAny + ` WHERE r.expires <= clock_timestamp()`
	putExact  = `UPDATE klatch.records SET cas = $2, value = $3, expires = ` + until +
		` WHERE key = $1 AND cas = $5 AND ` + live
	deleteAny   = `DELETE FROM klatch.records WHERE key = $1 AND ` + live
	deleteExact = `DELETE FROM klatch.records WHERE key = $1 AND cas = $2 AND ` + live
)

// microseconds converts a TTL to microseconds, rounding up. It returns nil for store.Forever.
func microseconds(ttl time.Duration) *int64 {
	if ttl == store.Forever {
		return nil
	}
	n := int64((ttl + time.Microsecond - 1) / time.Microsecond)
	return &n
}

const selectRevisions = `SELECT key, cas FROM klatch.records WHERE key = ANY($1) AND ` + live

// revisions is the result of selectRevisions.
type revisions map[string]store.CAS

func (r revisions) add(row pgx.Rows) error {
	var key []byte
	var cas int64
	err := row.Scan(&key, &cas)
	r[string(key)] = store.CAS(cas)
	return err
}

// of returns the CAS of the record that w changes, or store.Absent.
func (r revisions) of(w *write) store.CAS { return cmp.Or(r[string(w.key)], store.Absent) }

func keysOf(writes []*write) (keys [][]byte) {
	for _, w := range writes {
		keys = append(keys, w.key)
	}
	return keys
}
