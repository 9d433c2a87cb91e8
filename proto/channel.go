package proto

// Channel identifies the kind of a payload on the stream between two nodes. It must be below 64.
type Channel uint8

const (
	// ChannelReplicas carries one [Replica] per payload.
	ChannelReplicas Channel = 0
	// ChannelMessages carries the pub/sub traffic of clients. Only nodes with a handler for it receive any.
	ChannelMessages Channel = 1
)

// Channels is a set of channels.
type Channels uint64

// With returns the set with c added.
func (s Channels) With(c Channel) Channels { return s | 1<<c }

// Has reports whether c is in the set.
func (s Channels) Has(c Channel) bool { return s&(1<<c) != 0 }
