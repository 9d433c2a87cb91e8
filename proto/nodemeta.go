package proto

import (
	"fmt"
	"math"
	"strings"
)

// MaxNodeMetaBytes is the maximum size of an encoded [NodeMeta], which is memberlist's limit.
const MaxNodeMetaBytes = 512

// NodeState is a node's lifecycle state.
type NodeState uint8

// The states of a node.
const (
	Joining  NodeState = 1
	Ready    NodeState = 2
	Draining NodeState = 3
)

var stateNames = map[NodeState]string{Joining: "joining", Ready: "ready", Draining: "draining"}

// String returns the state's name as shown to operators.
func (s NodeState) String() string { return nameOf(stateNames, s, "state") }

// nameOf returns the name of value, or a placeholder such as "state-4" if it is unknown.
func nameOf[K ~uint8](names map[K]string, value K, what string) string {
	if name, ok := names[value]; ok {
		return name
	}
	return fmt.Sprintf("%s-%d", what, value)
}

// NodeMeta is the metadata that each member gossips about itself.
type NodeMeta struct {
	Release string
	HTTP    string // address of the HTTP API
	Admin   string // address of the admin listener
	State   NodeState
	// Started is the incarnation's start time in Unix milliseconds, by its own clock. If two live nodes share a name,
	// the later one does not become ready.
	Started uint64
	// StoreID identifies the node's store; nodes share a store only if their IDs match. It is empty if not yet known.
	StoreID string
	// Store is the store's URL without the password. It is for display only; a file URL may be abbreviated.
	Store string
	// Application is set for a node embedded in a Go program, or started by klatch run. Such a node is not expected to
	// return after a failure.
	Application bool
	// Channels are those that the node receives. Peers open a stream to it only if there are any.
	Channels Channels
	// Settings is a digest of the settings that should be the same on all nodes.
	Settings string
	// Endpoint is the address at which a module's clients reach the node, if the module tells them about other nodes.
	// It has at most MaxEndpointBytes.
	Endpoint string
	// Kinds is the number of kinds of record that the node works with. It is higher on a node with more modules.
	Kinds uint8
}

// MaxEndpointBytes limits NodeMeta.Endpoint, so that the encoded form stays below MaxNodeMetaBytes.
const MaxEndpointBytes = 80

const nodeMetaFields = 13

// maxStoreBytes limits NodeMeta.Store, so that the encoded form stays below MaxNodeMetaBytes.
const maxStoreBytes = 160

// Encode returns the msgpack encoding.
func (m NodeMeta) Encode() []byte { return encodeUnchecked(m.wire, 0) }

// shortened elides the middle of a long text with "…".
func shortened(text string, limit int) string {
	const mark = "…"
	if len(text) <= limit {
		return text
	}
	half := (limit - len(mark)) / 2
	return strings.ToValidUTF8(text[:half], "") + mark + strings.ToValidUTF8(text[len(text)-half:], "")
}

// DecodeNodeMeta decodes the output of [NodeMeta.Encode].
func DecodeNodeMeta(p []byte) (NodeMeta, error) {
	return byValue(DecodeRecord(p, "node meta", (*NodeMeta).wire))
}

func (m *NodeMeta) wire(c *Codec) {
	c.Record(WireVersion, nodeMetaFields, 0)
	c.String(&m.Release)
	c.String(&m.HTTP)
	c.String(&m.Admin)
	set(c, &m.State, NodeState(c.bounded("node state", uint64(m.State), math.MaxUint8)))
	c.Uint(&m.Started)
	c.String(&m.StoreID)
	store := shortened(m.Store, maxStoreBytes)
	c.String(&store)
	set(c, &m.Store, shortened(store, maxStoreBytes))
	c.Bool(&m.Application)
	c.Uint((*uint64)(&m.Channels))
	c.String(&m.Settings)
	c.String(&m.Endpoint)
	Clamped(c, &m.Kinds, math.MaxUint8)
}
