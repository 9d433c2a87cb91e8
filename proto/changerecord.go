package proto

// ChangeRecord is the checkpoint of the change feed of the caching proxy's origin database: which node consumes the
// feed, and how far it has read.
type ChangeRecord struct {
	Holder   Sender  // the node consuming the feed; zero if none
	Term     uint64  // incremented whenever the holder changes
	Sequence string  // feed position after the last change in this record
	Last     Version // version of the last event produced from the feed
	// Pending holds the latest changes, saved before they are published. If the holder crashes, its successor cannot
	// tell whether they went out, and publishes them again.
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
	changeRecordFields      = 7
	olderChangeRecordFields = 6 // without Created
	originChangeFields      = 3
	changeSchema            = 1
)

// ChangeKey returns the key of a database's [ChangeRecord].
func ChangeKey(tenant, database string) Key {
	return Key{Tenant: tenant, Kind: KindOrigin, ID: "#" + shortHash(database)}
}

// Encode returns the msgpack encoding.
func (r ChangeRecord) Encode() []byte {
	e := newRecord(changeSchema, changeRecordFields, newerElements{})
	e.sender(r.Holder)
	e.uint(r.Term)
	e.string(r.Sequence)
	e.version(r.Last)
	e.array(len(r.Pending))
	for _, c := range r.Pending {
		e.array(originChangeFields)
		e.string(c.ID)
		e.bool(c.Deleted)
		e.version(c.Version)
	}
	e.string(r.Created)
	return e.finish()
}

// DecodeChangeRecord decodes the output of [ChangeRecord.Encode].
func DecodeChangeRecord(p []byte) (ChangeRecord, error) {
	d := openRecord(p, changeSchema, olderChangeRecordFields)
	r := ChangeRecord{Holder: d.sender(), Term: d.uint(), Sequence: d.string(), Last: d.version()}
	r.Pending = list(d, originChangeFields, func(d *decoder) OriginChange {
		return OriginChange{ID: d.string(), Deleted: d.bool(), Version: d.version()}
	})
	if d.extra > 0 {
		r.Created = d.string()
		d.extra--
	}
	return closeRecord(d, "changes of the origin", r)
}
