package identity

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"time"

	"klatch/cluster"
	"klatch/internal/platform/atomicfile"
	"klatch/internal/storage/prefetch"
	"klatch/proto"
	"klatch/store"
	"klatch/store/sqlite"
)

// errFileChanged means that the store's path no longer refers to the open file.
var errFileChanged = errors.New("the file of the store has changed")

// observe looks at the store that is at the URL now, and returns a [found] or [missing] event.
func (w *Watcher) observe(ctx context.Context, members []cluster.Member) (event, error) {
	w.records = w.opts.Store
	if !w.opts.Placeholder {
		e, err := w.identify(ctx, w.opts.Store, found{members: members})
		if !errors.Is(err, errFileChanged) {
			return e, err
		}
	}
	opened, err := w.opts.Reopen(ctx)
	switch {
	case err == nil:
		defer opened.Close()
		return w.identify(ctx, opened, found{members: members, reopened: true})
	case errors.Is(err, fs.ErrNotExist):
		return missing{"its file is missing or empty"}, nil
	case ctx.Err() != nil:
		return nil, err
	case errors.Is(err, sqlite.ErrForeignFile):
		return missing{"the file in its place is not a klatch store, and must be moved away first"}, nil
	}
	return missing{fmt.Sprintf("the file in its place cannot be opened (%v)", err)}, nil
}

// identify completes f from an open store. Only a node that has never had a store initializes an empty one.
func (w *Watcher) identify(ctx context.Context, conn store.Conn, f found) (_ event, err error) {
	ctx, cancel := context.WithTimeout(ctx, CheckTimeout)
	defer cancel()
	f.local = w.opts.Local
	if file, ok := conn.(store.FileConn); ok {
		url, itself, err := file.Locate()
		if err != nil {
			return nil, fmt.Errorf("%w: %w", errFileChanged, err)
		}
		w.url = url
		f.local = true
		f.file = itself
		f.place = crc32.ChecksumIEEE([]byte(url + itself))
	}
	s := w.state.Load()
	var first ID
	if s.expected.id == "" && s.known.id == "" {
		first = creation{w.opts.Now().UnixMilli(), f.place}.id(rand.Text())
	}
	records, err := prefetch.Read(ctx, conn, append([]proto.Key{Key()}, w.opts.Prefetch...)...)
	if err == nil {
		f.id, err = Ensure(ctx, records, first)
	}
	if err == nil && !f.reopened {
		w.records = records
	}
	switch {
	case errors.Is(err, store.ErrNotFound):
		return missing{"it is empty"}, nil
	case errors.Is(err, store.ErrMissing) && s.expected.id != "":
		return missing{"its table or database does not exist"}, nil
	case err == nil && s.isUnrelated(f):
		f.empty, err = isEmpty(ctx, conn)
	}
	return f, err
}

// isEmpty reports whether a store has no client records. A store without snapshots is assumed not to be empty.
func isEmpty(ctx context.Context, s store.Store) (bool, error) {
	errFound := errors.New("found")
	err := store.Snapshot(ctx, s, func(key proto.Key, _ []byte, _ time.Time) error {
		if key.Kind.Class() == proto.ClientData {
			return errFound
		}
		return nil
	})
	if errors.Is(err, errFound) || errors.Is(err, errors.ErrUnsupported) || errors.Is(err, store.ErrCorrupt) {
		return false, nil
	}
	return err == nil, err
}

// History is the path of the file in which a node remembers its store across restarts, or "" if it has none.
type History string

// Exists reports whether the node has used a store before.
func (h History) Exists() bool { return h.read().id != "" }

func (h History) read() expectation {
	text, _ := os.ReadFile(string(h)) // a missing file means a new node
	return decodeExpectation(string(text))
}

func (h History) write(e expectation) error {
	if h == "" || h.read().id == e.id {
		return nil
	}
	return atomicfile.WriteFile(string(h), []byte(e.encode()+"\n"), 0o600)
}
