package keyspace

// Rule sets the consistency mode for keys that match a pattern. The first matching rule wins.
type Rule struct {
	Pattern string // see Match
	Mode    Mode
}

// Mode is the consistency mode of a key.
type Mode uint8

const (
	// Confirm, the default, acknowledges a write after peers have confirmed its invalidation, so any node can serve
	// reads from its cache.
	Confirm Mode = iota
	// Latest serves every read from the store.
	Latest
	// Async acknowledges a write without waiting for peers, which may briefly serve the old value.
	Async
)

// Modes maps configuration names to modes.
var Modes = map[string]Mode{"confirm": Confirm, "latest": Latest, "async": Async}

func (m *Manager) mode(name []byte) Mode {
	for _, r := range m.opts.Rules {
		if Match([]byte(r.Pattern), name) {
			return r.Mode
		}
	}
	return Confirm
}
