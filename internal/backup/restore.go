package backup

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"time"

	"klatch/internal/encryption"
	"klatch/proto"
	"klatch/store"
)

// Restore copies the records of a backup into an empty store, and gives the store a new id. Running nodes notice the new id and
// start again, so that no copy in their memory survives. The input is read twice, so that a damaged backup changes nothing. Restore
// calls written for each record, and returns their number. It needs the keys of the backup, and writes all records with the first one.
//
// Restore opens the store after it has checked the backup, and marks it at once. Opening a store can create it, and nodes would
// become ready with an empty store that is not marked.
//
// If Restore fails, call it again: it goes on with a store that was restored in part.
func Restore(ctx context.Context, open func(context.Context) (store.Conn, error), keys encryption.Keys, in io.ReadSeeker, now func() time.Time, written func()) (records int, err error) {
	var missing error // counts only if the backup is not damaged
	_, _, err = read(in, func(one record) error {
		if _, err := keys.Decrypt(one.key, one.value); errors.Is(err, encryption.ErrNoKey) {
			missing = err
		}
		return nil
	})
	if err != nil {
		return 0, err
	}
	if missing != nil {
		return 0, missing
	}
	if _, err := in.Seek(0, io.SeekStart); err != nil {
		return 0, err
	}
	s, err := open(ctx)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	if err := claim(ctx, s, Restoring); err != nil {
		return 0, err
	}
	r := restorer{store: s, keys: keys, now: now, versions: proto.NewClock(now), writer: random() | 1}
	records, err = r.putAll(ctx, in, written)
	if err != nil {
		return records, fmt.Errorf("%w: the store is incomplete, so no node uses it: repair the cause and restore again", err)
	}
	if err := keys.RetireOthers(ctx, s); err != nil {
		return records, err
	}
	return records, setID(ctx, s, rand.Text())
}

// restorer writes the records of a backup.
type restorer struct {
	store    store.Store
	keys     encryption.Keys
	now      func() time.Time
	versions *proto.Clock
	writer   uint64
}

// putAll writes all records of a backup. After a failure it stops.
func (r *restorer) putAll(ctx context.Context, in io.Reader, written func()) (records int, err error) {
	w := newWriters(ctx)
	records, _, err = read(in, func(one record) error {
		written()
		return w.run(func(ctx context.Context) error { return r.put(ctx, one) })
	})
	return records, cmp.Or(err, w.wait())
}

// put writes one record, unless it has expired.
func (r *restorer) put(ctx context.Context, one record) error {
	if value, err := r.keys.Decrypt(one.key, one.value); err == nil { // else a node finds the damage later
		one.value = value
	}
	one.value = r.keys.Encrypt(one.key, r.renewed(one))
	return put(ctx, r.store, one, store.Any, r.now())
}

// renewed gives sessions and documents a new version. Clients may have seen versions that are newer than the backup. Without a new
// version, a node would search the store for what these clients have seen, again and again. A lock is not restored, because its
// holder has lost it.
func (r *restorer) renewed(one record) []byte {
	switch one.key.Kind {
	case proto.KindSession:
		if s, err := proto.DecodeSession(one.value); err == nil {
			s.Stamp(r.versions.Next(s.Version), r.writer)
			s.Changed, s.Lease = s.Version, nil
			return s.Encode()
		}
	case proto.KindDocument:
		if d, err := proto.DecodeDocument(one.value); err == nil {
			d.Stamp(r.versions.Next(d.Version), r.writer)
			return d.Encode()
		}
	}
	return one.value // nodes set damaged records aside when they read them
}

func random() uint64 {
	var b [8]byte
	_, _ = rand.Read(b[:]) // never fails
	return binary.LittleEndian.Uint64(b[:])
}
