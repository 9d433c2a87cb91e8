package proto

// ChangeRecord is the checkpoint of the change feed of the caching proxy's origin database: which node consumes the
// feed, and how far it has read.
type ChangeRecord struct {
	Holder   Sender  // the node consuming the feed; zero if none
	Term     uint64  // incremented whenever the holder changes
	Sequence string  // feed position after the last change in this record
	Last     Version // version of the last event produced from the feed
	// Pending holds the latest changes, saved before they are published. If the holder crashes, its successor does
	// not know whether they were published, and publishes them again.
	Pending []OriginChange
	Created string // creation time as reported by the database; empty if not reported
}

// OriginChange is a change to one document in the origin database.
type OriginChange struct {
	ID      string
	Deleted bool
	Version Version // version of the change's event, preserved if it is published again
}

const (
	changeRecordFields = 7
	originChangeFields = 3
	changeSchema       = 1
)

// ChangeKey returns the key of a database's [ChangeRecord].
func ChangeKey(tenant, database string) Key {
	return Key{Tenant: tenant, Kind: KindOrigin, ID: "#" + shortHash(database)}
}

// Encode returns the msgpack encoding.
func (r ChangeRecord) Encode() []byte { return encodeRecord(r.wire, 0) }

// DecodeChangeRecord decodes the output of [ChangeRecord.Encode].
func DecodeChangeRecord(p []byte) (ChangeRecord, error) {
	return byValue(decodeRecord(p, "changes of the origin", (*ChangeRecord).wire))
}

func (r *ChangeRecord) wire(c *codec) {
	c.record(changeSchema, changeRecordFields, 0)
	c.sender(&r.Holder)
	c.uint(&r.Term)
	c.string(&r.Sequence)
	c.version(&r.Last)
	tuples(c, &r.Pending, originChangeFields, func(c *codec, change *OriginChange) {
		c.string(&change.ID)
		c.bool(&change.Deleted)
		c.version(&change.Version)
	})
	c.string(&r.Created)
}
