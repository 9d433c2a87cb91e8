package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"klatch/internal/cli/bulk"
	"klatch/internal/clock"
	"klatch/internal/membership/identity"
	"klatch/internal/membership/keyregistry"
	"klatch/internal/storage/encryption"
	"klatch/proto"
	"klatch/store"
)

// ErrUnfinished is wrapped by the error of a restore that has left the store marked. No node uses the store until a
// restore has succeeded.
var ErrUnfinished = errors.New("the restore is not finished, so nodes cannot use the store")

// Restorer restores a backup into a store, which may be live. Open and Keys are required.
type Restorer struct {
	// Open is called after the backup has been validated, because opening a store can create it.
	Open func(context.Context) (store.Conn, error)
	// Keys must include the keys of the backup. All records are written with the first one.
	Keys encryption.Keys
	// Replace allows a non-empty store. Its records are first backed up to SaveTo, which must not exist.
	Replace bool
	SaveTo  string
	// SkipCorrupt skips records that fail authentication instead of failing the restore.
	SkipCorrupt bool
	// UndoLogouts also restores the sessions that have ended in the store since the backup.
	UndoLogouts bool

	Written func()            // called for each record; may be nil
	Say     func(text string) // called with notices for the operator; may be nil
}

// Restored is the result of a restore.
type Restored struct {
	Records   int
	LoggedOut int // the unexpired sessions that were left out, because they have ended since the backup
}

// Restore makes the store hold the records of a backup, with new versions, and gives it a new ID. It leaves out the
// sessions that have ended in that store. The input is read twice: a backup that is invalid or does not fit changes
// nothing.
//
// If the error wraps [ErrUnfinished], call Restore again, with this or another backup.
func (r Restorer) Restore(ctx context.Context, in io.ReadSeeker) (result Restored, err error) {
	if r.Written == nil {
		r.Written = func() {}
	}
	if r.Say == nil {
		r.Say = func(string) {}
	}
	content, err := r.validate(in)
	if err != nil {
		return result, err
	}
	s, err := r.Open(ctx)
	if err != nil {
		return result, err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	to, err := newTarget(ctx, s)
	if err != nil {
		return result, err
	}
	if err := r.checkTarget(ctx, to, content); err != nil {
		return result, err
	}
	kept, err := r.replace(ctx, to, content, in)
	if err != nil {
		if errors.Is(err, store.ErrReplaced) {
			return result, fmt.Errorf("another restore has taken over the store: %w", err)
		}
		if to.id.Restoring() || errors.Is(err, store.ErrAmbiguous) {
			err = fmt.Errorf("%w: %w", ErrUnfinished, err)
		}
		return result, err
	}
	r.report(kept, content)
	return Restored{Records: len(content.keys) - len(kept.ended), LoggedOut: kept.count}, nil
}

// replace performs all the steps that modify the store.
func (r Restorer) replace(ctx context.Context, to *target, content contents, in io.ReadSeeker) (logouts, error) {
	nodes, err := liveNodes(ctx, to.Store)
	// Nodes do not renew their liveness records while the store is marked.
	watched := len(nodes) > 0 || errors.Is(err, store.ErrUnavailable) || to.id.Restoring()
	marked, kept, err := r.claim(ctx, to, content)
	if err == nil {
		err = r.write(ctx, to, content, kept, in)
	}
	if err == nil && watched {
		err = clock.Sleep(ctx, identity.NoticeTime-time.Since(marked))
	}
	if err != nil {
		return kept, err
	}
	return kept, to.mark(ctx, identity.Restored)
}

// write replaces the records of a store that the command has claimed.
func (r Restorer) write(ctx context.Context, to *target, content contents, kept logouts, in io.ReadSeeker) error {
	versions := newVersions(r.Keys)
	if err := r.endSessions(ctx, to, content, kept, versions); err != nil {
		return err
	}
	if err := r.deleteOthers(ctx, to, content, versions); err != nil {
		return err
	}
	if err := r.putAll(ctx, to, in, kept, versions); err != nil {
		return err
	}
	if err := to.writeNote(ctx, historyKey, content.history()); err != nil {
		return err
	}
	return identity.Retry(ctx, func() error { return keyregistry.RetireOthers(to.pinned(ctx), to, r.Keys) })
}

// savedKey is the record in which a restore notes where it saved the replaced records.
var savedKey = proto.NodeKey(idKey.Tenant, "#replaced")

// claim fences all node writes, saves the records about to be replaced, and finds their logouts. It returns a time by
// which writes had stopped.
func (r Restorer) claim(ctx context.Context, to *target, content contents) (marked time.Time, kept logouts, err error) {
	if to.id.Mark() == identity.Partial {
		if saved, err := to.Get(ctx, savedKey); err == nil {
			r.Say(fmt.Sprintf("finishing an interrupted restore; the last replaced records are saved in %s",
				saved.Value))
		}
	}
	compare := func() (err error) {
		kept, err = r.findLogouts(ctx, to, content)
		return err
	}
	if !r.Replace {
		err = to.claimEmpty(ctx, compare)
		return time.Now(), kept, err
	}
	err = to.claim(ctx, func() error {
		marked = time.Now()
		if err := r.save(ctx, to); err != nil {
			return fmt.Errorf("save the existing records before replacing them: %w; "+
				"use --save-to to choose another file", err)
		}
		return checkSpace(ctx, to.Store, content) // the saved file may share the store's disk
	}, compare)
	return cmp.Or(marked, time.Now()), kept, err
}

func (r Restorer) save(ctx context.Context, to *target) error {
	path, saved, err := Save(r.SaveTo, func(out io.Writer) error {
		_, err := Write(ctx, to.Store, time.Now(), out)
		return err
	})
	if err != nil {
		return err
	}
	r.Say(fmt.Sprintf("the %d replaced records are saved in %s", saved.Records, path))
	for _, text := range []string{saved.Corruption, saved.Warning} {
		if text != "" {
			r.Say(fmt.Sprintf("warning: %s: %s", path, text))
		}
	}
	if host, err := os.Hostname(); err == nil {
		path += " on " + host
	}
	ctx = context.WithoutCancel(ctx) // the output already says that the records are saved
	note := bulk.Record{Key: savedKey, Value: []byte(path)}
	return identity.Retry(ctx, func() error { return bulk.Put(to.pinned(ctx), to, note, store.Any) })
}

// deleteOthers frees space by deleting the records that are not in the backup. It passes every stored record to
// versions.
func (r Restorer) deleteOthers(ctx context.Context, to *target, content contents, versions *versions) error {
	var others []proto.Key
	err := identity.Retry(ctx, func() error {
		others = nil
		_, err := scan(ctx, to.Store, func(one bulk.Record) error {
			versions.observe(one.Key, one.Value)
			if !content.keys[one.Key] {
				others = append(others, one.Key)
			}
			return nil
		})
		return err
	})
	if err != nil && !errors.Is(err, errors.ErrUnsupported) {
		return err
	}
	w := bulk.NewWriters(to.pinned(ctx))
	for _, key := range others {
		write := func(ctx context.Context) error { return bulk.Remove(ctx, to, key, store.Any) }
		if purges, ok := versions.purgeAll(key); ok { // purge generations must be monotonic
			one := bulk.Record{Key: key, Value: r.Keys.Encrypt(key, purges)}
			write = func(ctx context.Context) error { return bulk.Put(ctx, to, one, store.Any) }
		}
		retried := func(ctx context.Context) error { return identity.Retry(ctx, func() error { return write(ctx) }) }
		if w.Run(retried) != nil {
			break
		}
	}
	return w.Wait()
}

// putAll writes all records of a backup but the sessions that have ended, stopping at the first failure.
func (r Restorer) putAll(ctx context.Context, to *target, in io.ReadSeeker, kept logouts, versions *versions) error {
	if _, err := in.Seek(0, io.SeekStart); err != nil {
		return err
	}
	w := bulk.NewWriters(to.pinned(ctx))
	_, _, err := read(in, func(one bulk.Record) error {
		if kept.ended[one.Key] != 0 {
			return nil
		}
		value, err := r.Keys.Decrypt(one.Key, one.Value)
		if errors.Is(err, store.ErrCorrupt) && r.SkipCorrupt {
			return nil
		} else if err != nil {
			return fmt.Errorf("%s: %w", one.Key, err)
		}
		r.Written()
		return w.Run(func(ctx context.Context) error {
			one.Value = r.Keys.Encrypt(one.Key, versions.renew(one.Key, kept.unlist(one.Key, value)))
			return identity.Retry(ctx, func() error { return bulk.Put(ctx, to, one, store.Any) })
		})
	})
	return cmp.Or(w.Wait(), err)
}
