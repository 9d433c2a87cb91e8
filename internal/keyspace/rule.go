package keyspace

// Rule says how the keys that match a pattern are read and written. The first rule that matches a key counts.
type Rule struct {
	Pattern string // see Match
	Mode    Mode
}

// Mode is how nodes agree on a key.
type Mode uint8

const (
	// Confirm is the default: a write is answered when the other nodes know of it, so every node may answer reads from its memory.
	Confirm Mode = iota
	// Latest reads the store for each read.
	Latest
	// Async answers a write before the other nodes know of it. For a moment, they may still answer the old value.
	Async
)

// Modes are the names of the modes in the configuration.
var Modes = map[string]Mode{"confirm": Confirm, "latest": Latest, "async": Async}

func (m *Manager) mode(name []byte) Mode {
	for _, r := range m.opts.Rules {
		if Match([]byte(r.Pattern), name) {
			return r.Mode
		}
	}
	return Confirm
}
