package proto

// NodeRecord is the record that a node keeps in the store to show that it is alive.
type NodeRecord struct {
	Boot    uint64
	Address string // IP:port at which the node receives messages from other nodes
}

// NodeIndex lists the names of all nodes that may have a [NodeRecord].
type NodeIndex struct {
	Names []string
}

const (
	nodeRecordFields = 3
	nodeIndexFields  = 2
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
	e.uint(r.Boot)
	e.string(r.Address)
	return e.finish()
}

// DecodeNodeRecord reads the msgpack form.
func DecodeNodeRecord(p []byte) (NodeRecord, error) {
	d := openRecord(p, nodeSchema, nodeRecordFields)
	return closeRecord(d, "node record", NodeRecord{Boot: d.uint(), Address: d.string()})
}

// Encode returns the msgpack form.
func (i NodeIndex) Encode() []byte {
	e := newRecord(nodeSchema, nodeIndexFields, newerElements{})
	e.strings(i.Names)
	return e.finish()
}

// DecodeNodeIndex reads the msgpack form.
func DecodeNodeIndex(p []byte) (NodeIndex, error) {
	d := openRecord(p, nodeSchema, nodeIndexFields)
	return closeRecord(d, "node index", NodeIndex{Names: d.strings()})
}
