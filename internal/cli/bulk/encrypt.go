package bulk

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"klatch/internal/membership/keyregistry"
	"klatch/internal/storage/encryption"
	"klatch/proto"
	"klatch/store"
)

// encryptPasses limits how many times Encrypt scans the store. The second pass finds nothing unless a node still uses
// an older key.
const encryptPasses = 3

// Encrypt re-encrypts every record with the primary key while the store is live, after which the other keys can be
// dropped. It calls read for each record, and returns the number rewritten. Corrupt records are left as is. If one of
// them uses another key, Encrypt returns [ErrCorrupt], because nodes still need that key to recognize the corruption.
func Encrypt(ctx context.Context, s store.Store, keys encryption.Keys, read func()) (written int, err error) {
	if err := keyregistry.CheckNodes(ctx, s, keys); err != nil {
		return 0, err
	}
	if err := keyregistry.Register(ctx, s, keys, ""); err != nil {
		return 0, err
	}
	var count atomic.Int64
	for range encryptPasses {
		w := NewWriters(ctx)
		found := false
		var corrupt Corruption
		_, err := Split(store.Scan(ctx, s, func(key proto.Key, stored []byte, expires time.Time) error {
			read()
			if keys.Current(key, stored) {
				return nil
			}
			value, err := keys.Decrypt(key, stored)
			if errors.Is(err, store.ErrCorrupt) {
				corrupt.Add(key)
				return nil
			} else if err != nil {
				return fmt.Errorf("%s: %w", key, err)
			}
			found = true
			return w.Run(func(ctx context.Context) error {
				next := Record{Key: key, Value: keys.Encrypt(key, value), Expires: expires}
				err := replace(ctx, s, stored, next)
				if errors.Is(err, store.ErrConflict) || errors.Is(err, store.ErrNotFound) {
					return nil // modified concurrently; the next pass checks its key
				}
				count.Add(1)
				return err
			})
		}))
		if err := errors.Join(err, w.Wait(), keyregistry.CheckNodes(ctx, s, keys)); err != nil {
			return 0, err
		}
		if !found && corrupt.Records > 0 {
			return int(count.Load()), fmt.Errorf("%w: keep the old key, and run this command again when they are "+
				"deleted or have expired; or remove them with klatch store backup and "+
				"klatch store restore --replace --skip-corrupt", corrupt.Err())
		}
		if !found {
			return int(count.Load()), keyregistry.RetireOthers(ctx, s, keys)
		}
	}
	return 0, errors.New("a node still writes with another key: give all nodes the same key file, " +
		"and run this command again")
}

// replace writes next if the stored value still equals old. Otherwise it returns store.ErrConflict or
// store.ErrNotFound.
func replace(ctx context.Context, s store.Store, old []byte, next Record) error {
	current, err := s.Get(ctx, next.Key)
	if err != nil {
		return err
	}
	if !bytes.Equal(current.Value, old) {
		return store.ErrConflict
	}
	return Put(ctx, s, next, current.CAS)
}
