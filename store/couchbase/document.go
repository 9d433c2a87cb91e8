package couchbase

import (
	"crypto/sha256"
	"encoding/base64"

	"klatch/proto"
)

// maxDocumentID is the maximum length of a document ID in bytes. The server allows 250, of which the collection ID
// takes up to 4.
const maxDocumentID = 246

// documentID returns the Couchbase document ID for key, normally its wire form. If that is too long, the key's ID is
// replaced with "##" and a hash. This cannot collide with another key, because proto.NewKey never produces such an ID.
func documentID(key proto.Key) string {
	wire := key.Wire()
	if len(wire) <= maxDocumentID {
		return wire
	}
	sum := sha256.Sum256([]byte(key.ID))
	key.ID = "##" + base64.RawURLEncoding.EncodeToString(sum[:])
	return key.Wire()
}
