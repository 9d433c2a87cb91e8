package node

import (
	"context"
	"crypto/rand"
	"fmt"
	"strings"

	"klatch/internal/casput"
	"klatch/proto"
	"klatch/session"
	"klatch/store"
)

// storeID returns the random id of a store. If the store has no id yet, storeID writes one. The files on a node's own disk are
// valid only with one store. The id shows the node whether the store has been replaced.
func storeID(ctx context.Context, s store.Store) (string, error) {
	ids := casput.Uncached[string]{
		Store: s, Decode: func(b []byte) (string, error) { return string(b), nil },
		Damaged: func() string { return "" }, // the store gets a new id
	}
	id, err := casput.Update(ctx, ids, proto.StoreIDKey(session.DefaultTenant), func(known string) (*casput.Write[string], error) {
		if known != "" {
			return nil, nil
		}
		id := rand.Text()
		return &casput.Write[string]{Value: id, Encoded: []byte(id), TTL: store.Forever, Durable: true}, nil
	})
	if err != nil {
		return "", fmt.Errorf("read the id of the store: %w", err)
	}
	return id, nil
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

// identify returns the identity of an open store. A copy of a file has the same random id as the original. So for a file, the
// identity includes the file itself.
func identify(ctx context.Context, config *Config, s store.Conn) (identity, error) {
	found := identity{url: store.Redact(config.Store)}
	file, isFile := s.(store.FileConn)
	if isFile {
		url, itself, err := file.Locate()
		if err != nil {
			return found, err
		}
		found.url, found.id = url, fileMark+itself
	} else if _, local := config.storeDir(); local {
		found.id = fileMark // the store is in the memory of this process
	}
	id, err := storeID(ctx, s)
	if err != nil {
		return identity{url: found.url}, err
	}
	found.id = id + found.id
	return found, nil
}

// isFile reports whether the id is from a store that only the nodes of one machine can share.
func isFile(storeID string) bool { return strings.Contains(storeID, fileMark) }
