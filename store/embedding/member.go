package embedding

// Member is a node that holds the store's data, as another node has last seen it. That is about a second ago.
type Member struct {
	Name    string // empty if it has never started
	Address string
	Voter   bool
	Leader  bool

	Responds bool
	Lag      uint64 // the log entries by which it trails the most advanced member, if it responds
	Leaving  bool   // it has begun a graceful shutdown
	Departed bool   // it has handed over its duties, and has not returned
}

// Lister is a Conn of the embedded store.
type Lister interface {
	// Members returns the members of the store. It does not block.
	Members() []Member
}

// RemovalChecker is a Conn of the embedded store that can tell in advance that it would refuse to remove a member.
type RemovalChecker interface {
	// CheckRemoval returns the refusal that RemoveMember of store.Peered is known to return. It does not block.
	CheckRemoval(node string) error
}
