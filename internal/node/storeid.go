package node

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"hash/crc32"
	"strings"

	"klatch/internal/config"
	"klatch/internal/record"
	"klatch/proto"
	"klatch/store"
)

var idKey = proto.StoreIDKey(proto.DefaultTenant)

// storeID returns the random ID of a store, or store.ErrNotFound if it has none. With a first ID, it writes that one
// instead of failing. The files on a node's own disk are valid only with one store, and the ID shows the node whether
// the store has been replaced.
func storeID(ctx context.Context, s store.Store, first string) (string, error) {
	next := first
	ids := record.Uncached[string]{
		Store: s, Decode: func(b []byte) (string, error) { return string(b), nil },
		Corrupt: func() string { next = rand.Text(); return "" }, // the store was not emptied, so nodes follow this ID
	}
	id, err := record.Update(ctx, ids, idKey, func(known string) (*record.Write[string], error) {
		if known != "" {
			return nil, nil
		}
		if next == "" {
			return nil, store.ErrNotFound
		}
		return &record.Write[string]{Value: next, Encoded: []byte(next), TTL: store.Forever, Durable: true}, nil
	})
	if err != nil {
		return "", fmt.Errorf("read the id of the store: %w", err)
	}
	return id, nil
}

// birth is the part of an ID that says when and where a node initialized an empty store by itself. IDs from the
// commands of an operator have none.
type birth struct {
	at    int64  // Unix milliseconds
	place uint32 // see identity.place
}

const automaticFormat = "auto-%d-%08x-"

func parseAutomaticID(id string) (b birth, ok bool) {
	_, err := fmt.Sscanf(id, automaticFormat, &b.at, &b.place)
	return b, err == nil
}

// replaces reports whether found was initialized in the place of the expected store. A file that was initialized
// elsewhere was put there by an operator.
func (b birth) replaces(expected expectedStore, found identity) bool {
	return b.at > expected.since && b.place == found.place()
}

// identity says which store a node has. Two nodes share their store only if their identities have the same id.
type identity struct {
	id  string // empty: not known yet
	url string // for people, without a password
}

// fileMark separates the id of a store from the identity of its file. A store in memory has an id that ends with fileMark.
const fileMark = "@"

// file returns the part of the ID that identifies the file of the store. It is empty if there is none.
func (i identity) file() string {
	_, file, _ := strings.Cut(i.id, fileMark)
	return file
}

// bare returns the ID that is in the store.
func (i identity) bare() string {
	id, _, _ := strings.Cut(i.id, fileMark)
	return id
}

// place is a hash of the path and the identity of the store's file. It is 0 if there is no file.
func (i identity) place() uint32 {
	_, file, _ := strings.Cut(i.id, fileMark)
	if file == "" {
		return 0
	}
	return crc32.ChecksumIEEE([]byte(i.url + file))
}

// errFileChanged is returned by identify if the open file is no longer the one at the path of the store.
var errFileChanged = errors.New("the file of the store has changed")

// identify returns the identity of an open store. A copy of a file has the same random id as the original. So for a file, the
// identity includes the file itself. If the store has no ID, identify gives it one, or returns store.ErrNotFound.
func identify(ctx context.Context, cfg *config.Config, s store.Conn, initialize bool) (identity, error) {
	found := identity{url: store.Redact(cfg.Store)}
	file, isFile := s.(store.FileConn)
	if isFile {
		url, itself, err := file.Locate()
		if err != nil {
			return found, fmt.Errorf("%w: %w", errFileChanged, err)
		}
		found.url, found.id = url, fileMark+itself
	} else if _, local := cfg.StoreDir(); local {
		found.id = fileMark // the store is in the memory of this process
	}
	first := ""
	if initialize {
		first = fmt.Sprintf(automaticFormat, now().UnixMilli(), found.place()) + rand.Text()
	}
	id, err := storeID(ctx, s, first)
	if err != nil {
		return identity{url: found.url}, err
	}
	found.id = id + found.id
	return found, nil
}

// isFile reports whether the id is from a store that only the nodes of one machine can share.
func isFile(storeID string) bool { return strings.Contains(storeID, fileMark) }
