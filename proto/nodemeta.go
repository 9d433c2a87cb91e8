package proto

import (
	"fmt"
	"strings"
)

// MaxNodeMetaBytes is the largest size of an encoded [NodeMeta]. memberlist does not allow more.
const MaxNodeMetaBytes = 512

// NodeState is the state of a node between start and stop.
type NodeState uint8

// The states of a node.
const (
	Joining  NodeState = 1
	Ready    NodeState = 2
	Draining NodeState = 3
)

var stateNames = map[NodeState]string{Joining: "joining", Ready: "ready", Draining: "draining"}

// String returns the name of the state that operators see.
func (s NodeState) String() string { return nameOf(stateNames, s, "state") }

// nameOf returns the name of a value. If this release does not know the value, the result is the parameter what and a number, such
// as "state-4".
func nameOf[K ~uint8](names map[K]string, value K, what string) string {
	if name, ok := names[value]; ok {
		return name
	}
	return fmt.Sprintf("%s-%d", what, value)
}

// NodeMeta describes a node. Each member sends it to the others.
type NodeMeta struct {
	Release string
	HTTP    string // address of the HTTP API
	Admin   string // address of the admin listener
	State   NodeState
	// Started is the time when this boot of the node began, in Unix milliseconds of the node's own clock. If two live nodes
	// have the same name, the node that started later does not become ready.
	Started uint64
	// StoreID identifies the store of the node. Two nodes have the same store only if their ids are equal. It is empty if the node
	// does not know the id yet, or if an older release sends none.
	StoreID string
	// Store is the URL of the store, without a password. It is for people only: the URL of a file may be shortened.
	Store string
	// Application is set for a node inside a Go program. Such a node is not expected to return after a failure.
	Application bool
}

// nodeMetaFields is the number of elements that this release sends. Releases without StoreID, Store and Application
// send olderMetaFields.
const (
	nodeMetaFields  = 9
	olderMetaFields = 6
)

// maxStoreBytes limits NodeMeta.Store, so that the encoded form stays below MaxNodeMetaBytes.
const maxStoreBytes = 160

// Encode returns the msgpack form.
func (m NodeMeta) Encode() []byte {
	e := newRecord(WireVersion, nodeMetaFields, newerElements{})
	e.string(m.Release)
	e.string(m.HTTP)
	e.string(m.Admin)
	e.uint(uint64(m.State))
	e.uint(m.Started)
	e.string(m.StoreID)
	e.string(shortened(m.Store, maxStoreBytes))
	e.bool(m.Application)
	return e.finish()
}

// shortened replaces the middle of a long text by "…".
func shortened(text string, most int) string {
	const mark = "…"
	if len(text) <= most {
		return text
	}
	half := (most - len(mark)) / 2
	return strings.ToValidUTF8(text[:half], "") + mark + strings.ToValidUTF8(text[len(text)-half:], "")
}

// DecodeNodeMeta reads the msgpack form.
func DecodeNodeMeta(p []byte) (NodeMeta, error) {
	d := openRecord(p, WireVersion, olderMetaFields)
	m := NodeMeta{Release: d.string(), HTTP: d.string(), Admin: d.string()}
	state := d.uint()
	if state > 255 {
		d.fail(fmt.Errorf("%w: node state %d", ErrCorrupt, state))
	}
	m.State = NodeState(state)
	m.Started = d.uint()
	if d.extra >= 2 {
		m.StoreID, m.Store = d.string(), shortened(d.string(), maxStoreBytes)
		if d.extra -= 2; d.extra > 0 {
			m.Application = d.bool()
			d.extra--
		}
	}
	return closeRecord(d, "node meta", m)
}
