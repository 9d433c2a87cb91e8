package keyspace

import (
	"encoding/binary"
	"slices"
	"strconv"
	"time"

	"klatch/proto"
)

// treeDatabase is an internal database that holds the ledger of each tree, and the registry of all trees. With them,
// the collector finds every page without listing the store.
const treeDatabase = -4

// ledger accounts for the page numbers of a tree. Every transaction that links a page into the tree, unlinks one, or
// gives the tree to a key also writes the ledger, and so conflicts with a collector that has decided otherwise.
type ledger struct {
	database int
	owner    string // the ID of the root's record; empty once the tree is deleted
	next     uint64 // the first number that has never been used
	spans    []span // pages that may exist, but are not in the tree
}

// span is the page numbers [from, to).
type span struct {
	from, to uint64
	// reserved is the Unix time until which a writer may add the pages to the tree. Zero means that they are garbage.
	reserved uint64
}

// reservationTime is longer than any command may take. A wrong clock can only make a command start over.
const reservationTime = time.Minute

// free adds pages to the garbage.
func (l *ledger) free(pages []uint64) {
	for _, page := range slices.Sorted(slices.Values(pages)) {
		if last := len(l.spans) - 1; last >= 0 && l.spans[last].reserved == 0 && l.spans[last].to == page {
			l.spans[last].to++
		} else {
			l.spans = append(l.spans, span{from: page, to: page + 1})
		}
	}
}

// redeem removes the reservation that begins at first, and reports whether there was one.
func (l *ledger) redeem(first uint64) bool {
	n := len(l.spans)
	l.spans = slices.DeleteFunc(l.spans, func(s span) bool { return s.from == first && s.reserved != 0 })
	return len(l.spans) < n
}

// cancel turns the reservation that begins at first into garbage, and reports whether there was one.
func (l *ledger) cancel(first uint64) bool {
	i := slices.IndexFunc(l.spans, func(s span) bool { return s.from == first && s.reserved != 0 })
	if i >= 0 {
		l.spans[i].reserved = 0
	}
	return i >= 0
}

func ledgerName(tree uint64) []byte { return strconv.AppendUint([]byte("tree:"), tree, 36) }

func (m *Manager) ledgerKey(tree uint64) proto.Key { return m.keyOf(treeDatabase, ledgerName(tree)) }

// ledger returns a tree's ledger, or nil if it has none.
func (u *Txn) ledger(tree uint64) (*ledger, error) {
	v, err := u.Get(treeDatabase, ledgerName(tree))
	if v == nil || err != nil {
		return nil, err
	}
	if len(v.Members) != 2 {
		return nil, errBrokenTree
	}
	l, database := &ledger{owner: string(v.Members[0])}, uint64(0)
	rest, ok := readVarints(v.Members[1], &database, &l.next)
	for l.database = int(database); ok && len(rest) > 0; {
		var s span
		rest, ok = readVarints(rest, &s.from, &s.to, &s.reserved)
		l.spans = append(l.spans, s)
	}
	if !ok || l.database >= MaxDatabases {
		return nil, errBrokenTree
	}
	return l, nil
}

func (u *Txn) setLedger(tree uint64, l *ledger) error {
	numbers := appendVarints(nil, uint64(l.database), l.next)
	for _, s := range l.spans {
		numbers = appendVarints(numbers, s.from, s.to, s.reserved)
	}
	return u.setInternal(ledgerName(tree), []byte(l.owner), numbers)
}

// setInternal writes a record of treeDatabase, to which the limits for clients do not apply. Without members, it
// deletes the record.
func (u *Txn) setInternal(name []byte, members ...[]byte) error {
	v, err := u.use(treeDatabase, name)
	if err != nil {
		return err
	}
	v.now, v.written = nil, true
	if len(members) > 0 {
		v.now = &Value{Type: StringValue, Members: members}
	}
	return nil
}

// registryShards is the number of records over which a tenant's tree IDs are spread, to limit their size and the
// conflicts between writers.
const registryShards = 32

func registryName(shard uint64) []byte { return strconv.AppendUint([]byte("trees:"), shard, 10) }

// registered decodes a shard of the registry, which may be nil.
func registered(v *Value) (trees []uint64) {
	if v != nil && len(v.Members) > 0 {
		for p := v.Members[0]; len(p) >= 8; p = p[8:] {
			trees = append(trees, binary.BigEndian.Uint64(p))
		}
	}
	return trees
}

// register adds a tree to the registry, or removes it.
func (u *Txn) register(tree uint64, add bool) error {
	name := registryName(tree % registryShards)
	v, err := u.Get(treeDatabase, name)
	if err != nil {
		return err
	}
	var ids []byte
	for _, id := range registered(v) {
		if id != tree {
			ids = binary.BigEndian.AppendUint64(ids, id)
		}
	}
	if add {
		ids = binary.BigEndian.AppendUint64(ids, tree)
	}
	if len(ids) == 0 {
		return u.setInternal(name)
	}
	return u.setInternal(name, ids)
}
