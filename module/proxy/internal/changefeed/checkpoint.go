package changefeed

import (
	"crypto/sha256"
	"encoding/hex"

	"klatch/proto"
)

// kindCheckpoint is the kind of the feed's record.
const kindCheckpoint proto.Kind = 'o'

func init() {
	proto.Register(kindCheckpoint, proto.KindInfo{
		Name:    "origin",
		Class:   proto.TenantMetadata,
		Decode:  func(_ proto.Key, value []byte) (any, error) { return decodeCheckpoint(value) },
		Restore: restoreRule{},
	})
}

// checkpoint is the record of a database's feed: which node consumes it, and how far it has read.
type checkpoint struct {
	Holder   proto.Sender  // the node consuming the feed; zero if none
	Term     uint64        // incremented whenever the holder changes
	Sequence string        // feed position after the last change in this record
	Last     proto.Version // version of the last event produced from the feed
	// Pending holds the latest changes, saved before they are published. If the holder crashes, its successor does
	// not know whether they were published, and publishes them again.
	Pending []pendingChange
	Created string // creation time as reported by the database; empty if not reported
}

// pendingChange is a change to one document in the origin database.
type pendingChange struct {
	ID      string
	Deleted bool
	Version proto.Version // version of the change's event, preserved if it is published again
}

const (
	checkpointFields    = 8
	pendingChangeFields = 3
	checkpointSchema    = 1
)

// checkpointKey returns the key of a database's [checkpoint].
func checkpointKey(tenant, database string) proto.Key {
	sum := sha256.Sum256([]byte(database))
	return proto.Key{Tenant: tenant, Kind: kindCheckpoint, ID: "#" + hex.EncodeToString(sum[:4])}
}

// Encode returns the msgpack encoding.
func (r checkpoint) Encode() []byte { return proto.EncodeRecord(r.wire, 0) }

// decodeCheckpoint decodes the output of [checkpoint.Encode].
func decodeCheckpoint(p []byte) (checkpoint, error) {
	var r checkpoint
	err := proto.DecodeInto(&r, p, "changes of the origin", (*checkpoint).wire)
	return r, err
}

func (r *checkpoint) wire(c *proto.Codec) {
	c.Record(checkpointSchema, checkpointFields, 0)
	c.String(&r.Holder.Node)
	c.Uint(&r.Holder.Incarnation)
	c.Uint(&r.Term)
	c.String(&r.Sequence)
	c.Version(&r.Last)
	proto.Tuples(c, &r.Pending, pendingChangeFields, func(c *proto.Codec, change *pendingChange) {
		c.String(&change.ID)
		c.Bool(&change.Deleted)
		c.Version(&change.Version)
	})
	c.String(&r.Created)
}

// restoreRule implements proto.RestoreRule. It clears the holder, so that any node can take over a restored feed.
type restoreRule struct{}

func (restoreRule) Version([]byte) proto.Version { return 0 }

func (restoreRule) Renew(value []byte, _ func(proto.Version) proto.Write) []byte {
	r, err := decodeCheckpoint(value)
	if err != nil {
		return value
	}
	r.Holder = proto.Sender{}
	return r.Encode()
}
