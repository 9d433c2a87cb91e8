package proto

// NodeRecord is a node's liveness record in the store.
type NodeRecord struct {
	Incarnation uint64
	Address     string // advertised IP:port
}

// NodeIndex lists the names of all nodes that may have a [NodeRecord].
type NodeIndex struct {
	Names []string
	// Registrations counts all registrations so far, and Recent lists the latest ones, oldest first. Together they let
	// a reader detect nodes that came and went between two reads.
	Registrations uint64
	Recent        []Sender
}

const (
	nodeRecordFields = 3
	nodeIndexFields  = 4
	olderIndexFields = 2 // without Registrations and Recent
	nodeSchema       = 1
)

// NodeKey returns the key of a node's record.
func NodeKey(tenant, name string) Key { return Key{Tenant: tenant, Kind: KindNode, ID: name} }

// NodeIndexKey returns the key of the [NodeIndex]. It cannot collide with a node's key, because node names cannot
// contain '#'.
func NodeIndexKey(tenant string) Key { return Key{Tenant: tenant, Kind: KindNode, ID: "#index"} }

// StoreIDKey returns the key of the record that holds the store's random ID.
func StoreIDKey(tenant string) Key { return Key{Tenant: tenant, Kind: KindNode, ID: "#store"} }

// Encode returns the msgpack encoding.
func (r NodeRecord) Encode() []byte {
	e := newRecord(nodeSchema, nodeRecordFields, newerElements{})
	e.uint(r.Incarnation)
	e.string(r.Address)
	return e.finish()
}

// DecodeNodeRecord decodes the output of [NodeRecord.Encode].
func DecodeNodeRecord(p []byte) (NodeRecord, error) {
	d := openRecord(p, nodeSchema, nodeRecordFields)
	return closeRecord(d, "node record", NodeRecord{Incarnation: d.uint(), Address: d.string()})
}

// Encode returns the msgpack encoding.
func (i NodeIndex) Encode() []byte {
	e := newRecord(nodeSchema, nodeIndexFields, newerElements{})
	e.strings(i.Names)
	e.uint(i.Registrations)
	e.array(len(i.Recent))
	for _, node := range i.Recent {
		e.array(2)
		e.sender(node)
	}
	return e.finish()
}

// DecodeNodeIndex decodes the output of [NodeIndex.Encode].
func DecodeNodeIndex(p []byte) (NodeIndex, error) {
	d := openRecord(p, nodeSchema, olderIndexFields)
	index := NodeIndex{Names: d.strings(), Recent: []Sender{}}
	if newer := nodeIndexFields - olderIndexFields; d.extra >= newer {
		index.Registrations, index.Recent = d.uint(), list(d, 2, (*decoder).sender)
		d.extra -= newer
	}
	return closeRecord(d, "node index", index)
}
