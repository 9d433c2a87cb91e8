package proto

// ChangeRecord belongs to the database behind the caching proxy. It stores which node publishes the changes of this
// database, and up to which position this node has read the change feed.
type ChangeRecord struct {
	Holder   Sender  // the node that reads the database's change feed; the zero Sender if no node does
	Term     uint64  // grows by one each time another node becomes the holder
	Sequence string  // the position in the change feed after the last change in this record
	Last     Version // the version of the last event that was made from the change feed
	// Pending has the last changes. The holder saves them here before it publishes them. If the holder crashes, the next
	// holder publishes them again, because it cannot know whether they were published.
	Pending []OriginChange
	Created string // when the database was created, in the words of the database; empty if the database does not say
}

// OriginChange is one change of a document in the database.
type OriginChange struct {
	ID      string
	Deleted bool
	Version Version // the version of the event for this change; the event may be published twice, with the same version
}

const (
	changeRecordFields      = 7
	olderChangeRecordFields = 6 // without Created
	originChangeFields      = 3
	changeSchema            = 1
)

// ChangeKey returns the key of the [ChangeRecord] of one database.
func ChangeKey(tenant, database string) Key {
	return Key{Tenant: tenant, Kind: KindOrigin, ID: "#" + shortHash(database)}
}

// Encode returns the msgpack form.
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

// DecodeChangeRecord reads the msgpack form.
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
