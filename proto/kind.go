package proto

// Kind is a record's type, encoded as one lowercase letter in its key.
type Kind byte

// The kinds of record.
const (
	KindSession    Kind = 's'
	KindDocument   Kind = 'd'
	KindTenant     Kind = 't'
	KindUser       Kind = 'p' // called a principal in the HTTP API and in metrics
	KindPurges     Kind = 'x'
	KindValue      Kind = 'c' // a Redis key's value
	KindNode       Kind = 'n'
	KindOrigin     Kind = 'o' // change feed checkpoint of the proxy's origin database
	KindOperation  Kind = 'i' // an idempotency record
	KindQuarantine Kind = 'z' // the quarantined bytes of a corrupt record
	KindCommit     Kind = 'w' // a commit record, for stores without native transactions
)

// Class says who owns the records of a kind, and so which limits and cleanups apply to them.
type Class uint8

// The classes of record.
const (
	// ClientData is what a tenant's clients store. It counts against the store's capacity, and is deleted with the
	// tenant. It is also the class of unknown kinds, such as those of a newer release.
	ClientData Class = iota
	// TenantMetadata is bookkeeping about a tenant's data. It is deleted with the tenant, and can be written to a full
	// store.
	TenantMetadata
	// ClusterMetadata belongs to the cluster or to the store driver.
	ClusterMetadata
)

// kinds is the one place that lists the kinds. A kind without an entry is ClientData in an opaque format.
var kinds = map[Kind]struct {
	name   string
	class  Class
	decode func(Key, []byte) (any, error) // nil for an opaque format
}{
	KindSession:    {"session", ClientData, decoding(DecodeSession)},
	KindDocument:   {"document", ClientData, decoding(DecodeDocument)},
	KindValue:      {"value", ClientData, decoding(DecodeValue)},
	KindUser:       {"principal", TenantMetadata, decoding(DecodeUser)},
	KindPurges:     {"stamps", TenantMetadata, decoding(DecodePurgeRecord)},
	KindOrigin:     {"origin", TenantMetadata, decoding(DecodeChangeRecord)},
	KindOperation:  {"operation", TenantMetadata, decoding(DecodeOperation)},
	KindQuarantine: {"damaged", TenantMetadata, nil},
	KindTenant:     {"tenant", ClusterMetadata, decodeTenantRecord},
	KindNode:       {"node", ClusterMetadata, decodeNodeIndexOnly},
	KindCommit:     {"commit", ClusterMetadata, nil},
}

func decoding[T any](decode func([]byte) (T, error)) func(Key, []byte) (any, error) {
	return func(_ Key, value []byte) (any, error) { return decode(value) }
}

func decodeTenantRecord(key Key, value []byte) (any, error) {
	if key == TenantLogKey(key.Tenant) {
		return DecodeTenantLog(value)
	}
	return DecodeTenantShard(value)
}

// decodeNodeIndexOnly treats the other node records as opaque, because several of them hold plain text.
func decodeNodeIndexOnly(key Key, value []byte) (any, error) {
	if key == NodeIndexKey(key.Tenant) {
		return DecodeNodeIndex(value)
	}
	return nil, nil
}

// String returns the kind's name as used in metrics. For a kind without a name, that is its letter.
func (k Kind) String() string {
	if known, ok := kinds[k]; ok {
		return known.name
	}
	if 'a' <= k && k <= 'z' {
		return string(rune(k))
	}
	return "unknown"
}

// Class returns the kind's class.
func (k Kind) Class() Class { return kinds[k].class }

// TenantKinds iterates over the known kinds whose records belong to a tenant, in no particular order.
func TenantKinds(yield func(Kind) bool) {
	for kind, known := range kinds {
		if known.class != ClusterMetadata && !yield(kind) {
			return
		}
	}
}

// Decode decodes a stored record of any kind. It returns the result of the kind's own function, such as
// [DecodeSession], or nil if the format is opaque.
func Decode(key Key, value []byte) (any, error) {
	if decode := kinds[key.Kind].decode; decode != nil {
		return decode(key, value)
	}
	return nil, nil
}
