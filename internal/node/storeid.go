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

// storeID returns the store's random ID. If the store has none, it writes first, or returns store.ErrNotFound if first
// is empty. A node's local files are valid for one store only, and the ID lets it detect a replacement.
func storeID(ctx context.Context, s store.Store, first string) (string, error) {
	next := first
	ids := record.Uncached[string]{
		Store: s, Decode: func(b []byte) (string, error) { return string(b), nil },
		Corrupt: func() string { next = rand.Text(); return "" }, // the store was not emptied, so nodes adopt this ID
	}
	id, err := record.Update(ctx, ids, idKey, func(known string) (*record.Write[string], error) {
		if known != "" {
			return nil, nil
		}
		if next == "" {
			return nil, store.ErrNotFound
		}
		return &record.Write[string]{Value: next, Encoded: []byte(next), TTL: store.Forever}, nil
	})
	if err != nil {
		return "", fmt.Errorf("read the store ID: %w", err)
	}
	return id, nil
}

// creation is the part of an ID that records when and where a node automatically initialized an empty store. IDs
// written by operator commands have none.
type creation struct {
	at    int64  // Unix milliseconds
	place uint32 // see identity.place
}

const automaticFormat = "auto-%d-%08x-"

func parseAutomaticID(id string) (c creation, ok bool) {
	_, err := fmt.Sscanf(id, automaticFormat, &c.at, &c.place)
	return c, err == nil
}

// replaces reports whether found was initialized in place of the expected store. A file initialized elsewhere must have
// been moved there by an operator.
func (c creation) replaces(expected expectedStore, found storeIdentity) bool {
	return c.at > expected.since && c.place == found.place()
}

// storeIdentity identifies a store. Two nodes share a store only if their ids are equal.
type storeIdentity struct {
	id  string // empty if not yet known
	url string // for display; password redacted
}

// fileMark separates a store's ID from its file identity. The ID of an in-memory store ends with fileMark.
const fileMark = "@"

// file returns the file identity part of the ID, if any.
func (i storeIdentity) file() string {
	_, file, _ := strings.Cut(i.id, fileMark)
	return file
}

// bare returns the ID as stored, without the file identity.
func (i storeIdentity) bare() string {
	id, _, _ := strings.Cut(i.id, fileMark)
	return id
}

// place returns a hash of the store file's path and identity, or 0 if there is no file.
func (i storeIdentity) place() uint32 {
	if i.file() == "" {
		return 0
	}
	return crc32.ChecksumIEEE([]byte(i.url + i.file()))
}

// errFileChanged is returned by identify if the store's path no longer refers to the open file.
var errFileChanged = errors.New("the file of the store has changed")

// identify returns the identity of an open store. It includes the file identity, because a copied file has the same
// random ID as the original. If the store has no ID, identify assigns one if initialize is set, and otherwise returns
// store.ErrNotFound.
func identify(ctx context.Context, cfg *config.Config, s store.Conn, initialize bool) (storeIdentity, error) {
	found := storeIdentity{url: store.Redact(cfg.Store)}
	file, isFile := s.(store.FileConn)
	if isFile {
		url, itself, err := file.Locate()
		if err != nil {
			return found, fmt.Errorf("%w: %w", errFileChanged, err)
		}
		found.url, found.id = url, fileMark+itself
	} else if _, local := cfg.StoreDir(); local {
		found.id = fileMark // in-memory store
	}
	first := ""
	if initialize {
		first = fmt.Sprintf(automaticFormat, now().UnixMilli(), found.place()) + rand.Text()
	}
	id, err := storeID(ctx, s, first)
	if err != nil {
		return storeIdentity{url: found.url}, err
	}
	found.id = id + found.id
	return found, nil
}

// isFile reports whether storeID belongs to a store that is local to one host.
func isFile(storeID string) bool { return strings.Contains(storeID, fileMark) }
