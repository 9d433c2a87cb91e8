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
func (r ChangeRecord) Encode() []byte { return EncodeRecord(r.wire, 0) }

// DecodeChangeRecord decodes the output of [ChangeRecord.Encode].
func DecodeChangeRecord(p []byte) (ChangeRecord, error) {
	return byValue(DecodeRecord(p, "changes of the origin", (*ChangeRecord).wire))
}

func (r *ChangeRecord) wire(c *Codec) {
	c.Record(changeSchema, changeRecordFields, 0)
	c.sender(&r.Holder)
	c.Uint(&r.Term)
	c.String(&r.Sequence)
	c.Version(&r.Last)
	tuples(c, &r.Pending, originChangeFields, func(c *Codec, change *OriginChange) {
		c.String(&change.ID)
		c.Bool(&change.Deleted)
		c.Version(&change.Version)
	})
	c.String(&r.Created)
}
