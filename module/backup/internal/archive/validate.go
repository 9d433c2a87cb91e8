package archive

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"klatch/internal/cli/bulk"
	"klatch/internal/membership/identity"
	"klatch/internal/membership/keyregistry"
	"klatch/internal/storage/encryption"
	"klatch/proto"
	"klatch/store"
)

// contents describes the records that a restore writes.
type contents struct {
	keys    map[proto.Key]bool
	bytes   int64 // total size of keys and values
	largest int   // size of the largest record

	header     header
	incomplete bool // records of the backup's store are left out
	sessions   map[proto.Key]backupSession
	tenants    map[string]bool // those that have sessions
}

// history returns the history of a store into which the backup is restored.
func (c contents) history() history {
	if c.incomplete { // the missing sessions have not ended, and an earlier backup may bring them back
		return history{}.with(c.header.Taken)
	}
	return c.header.all()
}

// growth is the most that a new version and encryption can add to a record, in bytes.
const growth = 128

// validate reads a whole backup, and returns an error unless all of its records can be restored.
func (r Restorer) validate(in io.Reader) (contents, error) {
	content := contents{
		keys: map[proto.Key]bool{}, sessions: map[proto.Key]backupSession{}, tenants: map[string]bool{},
	}
	now := time.Now()
	var corrupt bulk.Corruption
	var plain int     // unencrypted records that the keys do not allow
	var unknown int   // records of kinds that this binary does not know
	var invalid error // reported only if the checksum matches
	h, summary, err := read(in, func(one bulk.Record) error {
		value, err := r.Keys.Decrypt(one.Key, one.Value)
		switch {
		case one.Key.Kind == proto.KindNode:
			err = fmt.Errorf("%w: it has the internal record %s", ErrMalformed, one.Key)
		case errors.Is(err, store.ErrCorrupt):
			corrupt.Add(one.Key)
			return nil
		case errors.Is(err, encryption.ErrNoKey) && !encryption.Encrypted(one.Value):
			plain++
			return nil
		case err == nil:
			err = store.CheckPut(one.Key, one.Value, store.PutOptions{TTL: store.Forever})
		}
		if err != nil {
			invalid = fmt.Errorf("%s: %w", one.Key, err)
		}
		size := len(one.Key.Tenant) + len(one.Key.ID) + len(one.Value) + growth
		content.keys[one.Key] = true
		content.addSession(one, value, now)
		if one.Key.Kind.Info().Name == "" {
			unknown++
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
	case unknown > 0:
		return content, fmt.Errorf("%d records belong to a module that this binary lacks, so it cannot give them "+
			"new versions: restore with the binary of the nodes that wrote them", unknown)
	case plain > 0:
		return content, fmt.Errorf("%w: %d of the %d records are not encrypted, so they cannot be authenticated. "+
			"If the backup is older than the encryption of the store, restore it with a copy of the key file "+
			"that has the word none as its last line. Otherwise they are forged",
			encryption.ErrNoKey, plain, summary.Records)
	case corrupt.Records > 0 && !r.SkipCorrupt:
		return content, fmt.Errorf("%w: use another backup, or add --skip-corrupt to skip them", corrupt.Err())
	case corrupt.Records > 0:
		r.Say(fmt.Sprintf("warning: %v: skipping them", corrupt.Err()))
	}
	content.header = h
	content.incomplete = summary.Corruption != "" || corrupt.Records > 0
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
	return bulk.Remove(ctx, s, key, store.Any)
}
