package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"klatch/internal/storage/encryption"
	"klatch/internal/storage/identity"
	"klatch/internal/storage/keyregistry"
	"klatch/proto"
	"klatch/store"
)

// ErrCorrupt is returned if encrypted records fail authentication.
var ErrCorrupt = errors.New("encrypted records fail authentication, so they are corrupt or forged")

// corruption counts the records that fail authentication.
type corruption struct {
	records int
	first   proto.Key
}

func (c *corruption) add(key proto.Key) {
	c.records++
	if c.records == 1 {
		c.first = key
	}
}

// err returns nil if there are no such records.
func (c *corruption) err() error {
	if c.records == 0 {
		return nil
	}
	return fmt.Errorf("%w (%d, such as %s)", ErrCorrupt, c.records, c.first.Wire())
}

// contents describes the records that a restore writes.
type contents struct {
	keys    map[proto.Key]bool
	bytes   int64 // total size of keys and values
	largest int   // size of the largest record
	rules   restoreRules
}

// growth is the most that a new version and encryption can add to a record, in bytes.
const growth = 128

// validate reads a whole backup, and returns an error unless all of its records can be restored.
func (r Restorer) validate(in io.Reader) (contents, error) {
	content := contents{keys: map[proto.Key]bool{}, rules: newRestoreRules()}
	var corrupt corruption
	var plain int     // unencrypted records that the keys do not allow
	var invalid error // reported only if the checksum matches
	summary, err := read(in, func(one record) error {
		value, err := r.Keys.Decrypt(one.key, one.value)
		switch {
		case one.key.Kind == proto.KindNode:
			err = fmt.Errorf("%w: it has the internal record %s", ErrMalformed, one.key)
		case errors.Is(err, store.ErrCorrupt):
			corrupt.add(one.key)
			return nil
		case errors.Is(err, encryption.ErrNoKey) && !encryption.Encrypted(one.value):
			plain++
			return nil
		case err == nil:
			err = store.CheckPut(one.key, one.value, store.PutOptions{TTL: store.Forever})
		}
		if err != nil {
			invalid = fmt.Errorf("%s: %w", one.key, err)
		}
		size := len(one.key.Tenant) + len(one.key.ID) + len(one.value) + growth
		content.keys[one.key] = true
		if rule := content.rules[one.key.Kind]; rule != nil {
			rule.Observe(one.key, value)
		}
		content.bytes += int64(size)
		content.largest = max(content.largest, size)
		return nil
	})
	switch {
	case err != nil:
		return content, err
	case invalid != nil:
		return content, invalid
	case plain > 0:
		return content, fmt.Errorf("%w: %d of the %d records are not encrypted, so they cannot be authenticated. "+
			"If the backup is older than the encryption of the store, restore it with a copy of the key file "+
			"that has the word none as its last line. Otherwise they are forged",
			encryption.ErrNoKey, plain, summary.Records)
	case corrupt.records > 0 && !r.SkipCorrupt:
		return content, fmt.Errorf("%w: use another backup, or add --skip-corrupt to skip them", corrupt.err())
	case corrupt.records > 0:
		r.Say(fmt.Sprintf("warning: %v: skipping them", corrupt.err()))
	}
	if summary.Corruption != "" {
		r.Say("warning: the backup lacks some records: " + summary.Corruption)
	}
	return content, nil
}

// checkTarget returns an error if a restore into this store would fail, or leave data that its nodes cannot read.
func (r Restorer) checkTarget(ctx context.Context, to *target, content contents) error {
	if r.Replace {
		if _, ok := to.Store.(store.Snapshotter); !ok && to.id.Mark() != identity.Partial {
			if _, err := checkStopped(ctx, to.Store); err != nil {
				return fmt.Errorf("%w; or restore into a new bucket or collection, without --replace", err)
			}
		}
		if _, err := os.Lstat(r.SaveTo); err == nil && to.id.Mark() != identity.Partial {
			return fmt.Errorf("%s exists: name a new file with --save-to", r.SaveTo)
		}
	}
	if err := keyregistry.CheckAnnounced(ctx, to, r.Keys); err != nil {
		return fmt.Errorf("--store.key-file must name the key file of the running nodes: %w", err)
	}
	if err := checkSpace(ctx, to.Store, content); err != nil {
		return err
	}
	return checkRecordSize(ctx, to, content.largest)
}

func checkSpace(ctx context.Context, s store.Store, content contents) error {
	bounded, ok := s.(store.Bounded)
	if !ok {
		return nil
	}
	capacity, err := bounded.Capacity(ctx)
	if err == nil && content.bytes > capacity {
		err = fmt.Errorf("%w: the backup needs %d KiB, and the store has room for %d KiB: make room, "+
			"or use a larger store", store.ErrTooLarge, content.bytes>>10, capacity>>10)
	}
	return err
}

// smallRecord is a size in bytes that every store accepts.
const smallRecord = 64 << 10

// checkRecordSize writes and deletes an internal record of the given size, because the database may have a limit that
// it does not report.
func checkRecordSize(ctx context.Context, s store.Store, size int) error {
	if size <= smallRecord {
		return nil
	}
	key := proto.NodeKey(idKey.Tenant, "#size")
	value := make([]byte, min(size, store.MaxValueBytes))
	if _, err := s.Put(ctx, key, value, store.PutOptions{TTL: time.Minute}); err != nil {
		return fmt.Errorf("the store does not accept the backup's largest record (%d KiB): %w", size>>10, err)
	}
	return remove(ctx, s, key, store.Any)
}
