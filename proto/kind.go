package proto

import "fmt"

// Kind is a record's type, encoded as one lowercase letter in its key.
type Kind byte

// The kinds of the core. Modules [Register] their own.
const (
	KindSession    Kind = 's'
	KindDocument   Kind = 'd'
	KindTenant     Kind = 't'
	KindUser       Kind = 'p'
	KindEpoch      Kind = 'g' // the generation of a tenant's sessions; see TenantEpoch
	KindPurges     Kind = 'x'
	KindNode       Kind = 'n'
	KindPage       Kind = 'o' // only in events: cached HTTP responses have been purged
	KindOperation  Kind = 'i' // an idempotency record
	KindNotice     Kind = 'e' // a part of a listener's queue of ended sessions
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

// KindInfo declares what code that handles the records of all kinds must know about one. The zero value describes an
// unknown kind, such as that of a module that is not linked: client data in an opaque format.
type KindInfo struct {
	Name  string // in metrics and in klatch store stat
	Class Class
	// Quota is the kind's own limit. Without one, client data is charged as documents, and metadata is not limited.
	Quota     Quota
	Partition Partition
	// Decode validates and decodes a stored record. It is nil for an opaque format.
	Decode func(Key, []byte) (any, error)
	// Restore is the rule for restoring a backup. A module's kind needs one if clients see its versions.
	Restore RestoreRule
	// Warning says why a backup is sensitive if it has unencrypted records of this kind.
	Warning string
}

// Quota describes the limit on a tenant's records of one kind.
type Quota struct {
	Class   QuotaClass
	Name    string // in metrics and messages
	Setting string // the setting that raises the limit
}

// QuotaClass selects how a [Quota] is enforced, and when its kind stops growing in a full store. At most one kind can
// have each class.
type QuotaClass uint8

// The classes of quota.
const (
	SessionQuota QuotaClass = iota + 1
	DocumentQuota
	CacheQuota // the kind's owner measures the records, and may evict them
	IdempotencyQuota
	NoticeQuota
	UserQuota
)

// Partition is a part of a node's near cache. The entries of one partition cannot evict all entries of the other.
type Partition uint8

// The partitions.
const (
	CommonPartition Partition = iota
	BulkPartition             // for a kind that clients may flood with entries
)

// A RestoreRule gives the restored records of one kind higher versions than any client has seen. It must be safe for
// concurrent use, and must tolerate records that it cannot decode.
type RestoreRule interface {
	// Version returns the version of a record that is about to be replaced, or zero.
	Version(value []byte) Version
	// Renew returns the value to restore. next returns the write that follows a restored version.
	Renew(value []byte, next func(restored Version) Write) []byte
}

// kinds is indexed by [Kind]. It does not change after package initialization.
var kinds = [256]KindInfo{
	KindSession: {
		Name: "session", Class: ClientData, Decode: decoding(verifySession),
		Quota: Quota{SessionQuota, "sessions", "quota.sessions"},
	},
	KindDocument: {
		Name: "document", Class: ClientData, Decode: decoding(DecodeDocument),
		Quota: Quota{DocumentQuota, "documents", "quota.documents"},
	},
	KindUser: {
		Name: "user", Class: TenantMetadata, Decode: decoding(DecodeUser),
		Quota: Quota{UserQuota, "users", "quota.sessions"},
	},
	KindEpoch:  {Name: "epoch", Class: TenantMetadata, Decode: decoding(DecodeTenantEpoch)},
	KindPurges: {Name: "purge", Class: TenantMetadata, Decode: decoding(DecodePurgeRecord)},
	KindOperation: {
		Name: "operation", Class: TenantMetadata, Decode: decoding(DecodeOperation),
		Quota: Quota{IdempotencyQuota, "idempotency", "quota.idempotency"},
	},
	KindNotice: {
		Name: "notice", Class: TenantMetadata,
		Quota: Quota{NoticeQuota, "listeners", "quota.sessions"},
	},
	KindQuarantine: {Name: "corrupt", Class: TenantMetadata},
	KindTenant:     {Name: "tenant", Class: ClusterMetadata, Decode: decodeTenantRecord},
	KindNode:       {Name: "node", Class: ClusterMetadata, Decode: decodeNodeIndexOnly},
	KindCommit:     {Name: "commit", Class: ClusterMetadata},
}

// Register declares a kind. Call it from the init function of the package that owns the kind, as a store driver
// registers itself. It panics if the letter or the quota class is taken.
func Register(kind Kind, info KindInfo) {
	if kind < 'a' || kind > 'z' || info.Name == "" || kinds[kind].Name != "" {
		panic(fmt.Sprintf("proto: kind %q needs a name and an unused lowercase letter", rune(kind)))
	}
	if other := info.Quota.Class.Kind(); other != 0 {
		panic(fmt.Sprintf("proto: kinds %s and %s have the same quota class", other, info.Name))
	}
	kinds[kind] = info
}

// Kind returns the kind that has the class, or zero.
func (c QuotaClass) Kind() Kind {
	for kind := range TenantKinds {
		if c != 0 && kind.Quota().Class == c {
			return kind
		}
	}
	return 0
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
	if name := kinds[k].Name; name != "" {
		return name
	}
	if 'a' <= k && k <= 'z' {
		return string(rune(k))
	}
	return "unknown"
}

// Class returns the kind's class.
func (k Kind) Class() Class { return kinds[k].Class }

// Quota returns the kind's quota, which is zero if it has none of its own.
func (k Kind) Quota() Quota { return kinds[k].Quota }

// Partition returns the part of the near cache that holds the kind's entries.
func (k Kind) Partition() Partition { return kinds[k].Partition }

// Info returns the kind's whole declaration.
func (k Kind) Info() KindInfo { return kinds[k] }

// TenantKinds iterates over the known kinds whose records belong to a tenant, in key order.
func TenantKinds(yield func(Kind) bool) {
	for kind := Kind('a'); kind <= 'z'; kind++ {
		if kinds[kind].Name != "" && kind.Class() != ClusterMetadata && !yield(kind) {
			return
		}
	}
}

// Decode decodes a stored record of any kind. It returns the result of the kind's own function, such as
// [DecodeSession], or nil if the format is opaque.
func Decode(key Key, value []byte) (any, error) {
	if decode := kinds[key.Kind].Decode; decode != nil {
		return decode(key, value)
	}
	return nil, nil
}
