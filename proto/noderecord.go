package proto

// NodeRecord is the record that a node keeps in the store to show that it is alive.
type NodeRecord struct {
	Incarnation uint64
	Address     string // IP:port at which the node receives messages from other nodes
}

// NodeIndex lists the names of all nodes that may have a [NodeRecord].
type NodeIndex struct {
	Names []string
	// Registrations counts how often a node has added itself, and Recent lists the latest of these nodes, oldest first. They
	// show a reader the nodes that came and went between two of its reads.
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

// NodeIndexKey returns the key of the [NodeIndex]. No node can have this key, because a node name cannot contain '#'.
func NodeIndexKey(tenant string) Key { return Key{Tenant: tenant, Kind: KindNode, ID: "#index"} }

// StoreIDKey returns the key of a record that holds the random id of the store.
func StoreIDKey(tenant string) Key { return Key{Tenant: tenant, Kind: KindNode, ID: "#store"} }

// Encode returns the msgpack form.
func (r NodeRecord) Encode() []byte {
	e := newRecord(nodeSchema, nodeRecordFields, newerElements{})
	e.uint(r.Incarnation)
	e.string(r.Address)
	return e.finish()
}

// DecodeNodeRecord reads the msgpack form.
func DecodeNodeRecord(p []byte) (NodeRecord, error) {
	d := openRecord(p, nodeSchema, nodeRecordFields)
	return closeRecord(d, "node record", NodeRecord{Incarnation: d.uint(), Address: d.string()})
}

// Encode returns the msgpack form.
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

// DecodeNodeIndex reads the msgpack form.
func DecodeNodeIndex(p []byte) (NodeIndex, error) {
	d := openRecord(p, nodeSchema, olderIndexFields)
	index := NodeIndex{Names: d.strings(), Recent: []Sender{}}
	if newer := nodeIndexFields - olderIndexFields; d.extra >= newer {
		index.Registrations, index.Recent = d.uint(), list(d, 2, (*decoder).sender)
		d.extra -= newer
	}
	return closeRecord(d, "node index", index)
}
