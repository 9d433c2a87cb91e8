package proto

import (
	"math"
	"strconv"
	"strings"
)

// NodeRecord is a node's liveness record in the store.
type NodeRecord struct {
	Incarnation uint64
	Address     string // advertised IP:port; encrypted if the store is
	// PublicKey is the Ed25519 key that authenticates this incarnation's streams; encrypted if the store is.
	PublicKey string
	API       APIEndpoint // each field is encrypted if the store is
	// Renewed is the node's wall clock when it wrote the record, in decimal Unix milliseconds; encrypted if the store
	// is.
	Renewed string
	Caching Caching
}

// Caching says how a node with the HTTP API takes part in the application caches.
type Caching uint8

// The values of NodeRecord.Caching.
const (
	CachingWithoutRoster Caching = iota // a node of release 0.4 or earlier
	CachingWithGossip
	CachingWithoutGossip
)

// APIEndpoint is where clients reach a node's HTTP API.
type APIEndpoint struct {
	Address    string // host:port; empty if the node has no listener for the API
	ServerName string // the name to verify its TLS certificate for; empty if that is the host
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
	nodeRecordFields = 7
	nodeIndexFields  = 4
	nodeSchema       = 1
)

// NodeKey returns the key of a node's record.
func NodeKey(tenant, name string) Key { return Key{Tenant: tenant, Kind: KindNode, ID: name} }

// NodeIndexKey returns the key of the [NodeIndex]. It cannot collide with a node's key, because node names cannot
// contain '#'.
func NodeIndexKey(tenant string) Key { return Key{Tenant: tenant, Kind: KindNode, ID: "#index"} }

// StoreIDKey returns the key of the record that holds the store's random ID.
func StoreIDKey(tenant string) Key { return Key{Tenant: tenant, Kind: KindNode, ID: "#store"} }

// SecretsKey returns the key of the record that holds the cluster secrets, if the store holds them.
func SecretsKey(tenant string) Key { return Key{Tenant: tenant, Kind: KindNode, ID: "#secrets"} }

// KeysInUseKey returns the key of the record that lists the IDs of the keys that records may be encrypted with.
func KeysInUseKey(tenant string) Key { return Key{Tenant: tenant, Kind: KindNode, ID: "#keys"} }

// RosterKey returns the key of the record that says which nodes serve the application caches.
func RosterKey(tenant string) Key { return Key{Tenant: tenant, Kind: KindNode, ID: "#roster"} }

const savedCachePrefix = "#saved-cache-"

// SavedCacheKey returns the key of one part of the application caches' values, which the last node saves when it stops.
func SavedCacheKey(tenant string, part int) Key {
	return Key{Tenant: tenant, Kind: KindNode, ID: savedCachePrefix + strconv.Itoa(part)}
}

// IsSavedCache reports whether k is a result of [SavedCacheKey].
func (k Key) IsSavedCache() bool {
	return k.Kind == KindNode && strings.HasPrefix(k.ID, savedCachePrefix)
}

// Encode returns the msgpack encoding.
func (r NodeRecord) Encode() []byte { return EncodeRecord(r.wire, 0) }

// DecodeNodeRecord decodes the output of [NodeRecord.Encode].
func DecodeNodeRecord(p []byte) (NodeRecord, error) {
	return byValue(DecodeRecord(p, "node record", (*NodeRecord).wire))
}

func (r *NodeRecord) wire(c *Codec) {
	c.Record(nodeSchema, nodeRecordFields, 1)
	c.Uint(&r.Incarnation)
	c.String(&r.Address)
	c.String(&r.PublicKey)
	c.String(&r.API.Address)
	c.String(&r.API.ServerName)
	c.String(&r.Renewed)
	if c.Appended(1) {
		Clamped(c, &r.Caching, math.MaxUint8)
	}
}

// Encode returns the msgpack encoding.
func (i NodeIndex) Encode() []byte { return EncodeRecord(i.wire, 0) }

// DecodeNodeIndex decodes the output of [NodeIndex.Encode].
func DecodeNodeIndex(p []byte) (NodeIndex, error) {
	return byValue(DecodeRecord(p, "node index", (*NodeIndex).wire))
}

func (i *NodeIndex) wire(c *Codec) {
	c.Record(nodeSchema, nodeIndexFields, 0)
	c.strings(&i.Names)
	c.Uint(&i.Registrations)
	Tuples(c, &i.Recent, 2, (*Codec).sender)
}
