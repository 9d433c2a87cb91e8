package proto

// Replica is a committed revision of a record, which its writer sends to its peers.
type Replica struct {
	Key     Key
	CAS     uint64 // the store's CAS for this revision
	Version Version
	Value   []byte // the encoded record, without encryption at rest
}

const (
	replicaFields = 5
	replicaSchema = 1
)

// Encode returns the msgpack encoding.
func (r Replica) Encode() []byte { return encodeUnchecked(r.wire, len(r.Value)) }

// DecodeReplica decodes the output of [Replica.Encode]. The result does not alias p.
func DecodeReplica(p []byte) (Replica, error) {
	return byValue(DecodeRecord(p, "replica", (*Replica).wire))
}

func (r *Replica) wire(c *Codec) {
	c.Record(replicaSchema, replicaFields, 0)
	c.key(&r.Key)
	c.Uint(&r.CAS)
	c.Version(&r.Version)
	c.Bytes(&r.Value)
}
