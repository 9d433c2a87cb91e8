package keyspace

import (
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"klatch/internal/record"
	"klatch/proto"
)

// The members of a paged value are a header, followed by the top node of its tree. The members of a page are a node:
// the items of a leaf, or for each child its first key and its other fields as varints.

// pagePrefix begins the record IDs of pages, which no database's prefix matches.
const pagePrefix = "p/"

func isPage(key proto.Key) bool { return strings.HasPrefix(key.ID, pagePrefix) }

func (m *Manager) pageKey(tree, page uint64) proto.Key {
	id := strconv.AppendUint(append(make([]byte, 0, 32), pagePrefix...), tree, 36)
	return m.key(string(strconv.AppendUint(append(id, '/'), page, 36)))
}

// treeHeader is the first member of a paged value.
type treeHeader struct {
	tree   uint64 // random, and never reused
	next   uint64 // above the numbers of all the tree's pages
	height uint64
	size   uint64 // see Size
	draft  uint64 // see tree.draft. It is zero in the store, and the only member otherwise
}

func (h treeHeader) encode() []byte {
	return appendVarints(nil, h.tree, h.next, h.height, h.size, h.draft)
}

// treeHeaderOf returns the header of v, which is zero unless v is a paged value.
func treeHeaderOf(v *Value) (h treeHeader) {
	if v != nil && v.Paged && len(v.Members) > 0 {
		readVarints(v.Members[0], &h.tree, &h.next, &h.height, &h.size, &h.draft)
	}
	return h
}

func (t *tree) header() treeHeader {
	size := max(t.top.bytes, t.top.count)
	return treeHeader{t.id, t.next, uint64(t.top.node.height), uint64(size), uint64(t.draft)}
}

func appendVarints(dst []byte, numbers ...uint64) []byte {
	dst = slices.Grow(dst, 6*len(numbers))
	for _, n := range numbers {
		dst = binary.AppendUvarint(dst, n)
	}
	return dst
}

// readVarints decodes numbers from the start of p, and returns the rest.
func readVarints(p []byte, numbers ...*uint64) (rest []byte, ok bool) {
	for _, n := range numbers {
		value, length := binary.Uvarint(p)
		if length <= 0 {
			return nil, false
		}
		*n, p = value, p[length:]
	}
	return p, true
}

// appendTo appends the two members that stand for c in its parent.
func (c child) appendTo(members [][]byte) [][]byte {
	return append(members, c.first, appendVarints(nil, uint64(c.count), uint64(c.bytes), c.page, uint64(c.stamp)))
}

// decodeNode returns the node that members stand for, or nil if they are malformed.
func decodeNode(members [][]byte, height int) *node {
	if len(members) == 0 || len(members)%2 != 0 {
		return nil
	}
	if height == 0 {
		return &node{members: members}
	}
	n := &node{height: height, children: make([]child, len(members)/2)}
	for i := range n.children {
		var count, bytes, page, stamp uint64
		if _, ok := readVarints(members[2*i+1], &count, &bytes, &page, &stamp); !ok {
			return nil
		}
		n.children[i] = child{members[2*i], int(count), int(bytes), page, proto.Version(stamp), nil}
	}
	return n
}

// errBrokenTree is returned if the store holds a key's record without the pages that it refers to.
var errBrokenTree = fmt.Errorf("%w: a part of this collection is missing; delete the key", proto.ErrCorrupt)

// paging is the state of a transaction that uses trees.
type paging struct {
	pages      map[proto.Key]*cacheEntry // those read. One that did not match its parent maps to nil
	torn       *tree                     // set if such a page was found
	reserved   []reservation             // for pages written ahead
	drafts     []*tree
	draftNodes int
	epochs     int      // that have ended
	inPlace    int      // pages that the commit writes together with their roots
	garbage    []uint64 // trees with pages that the commit frees
}

func (p *paging) epoch() int { return p.epochs + 1 }

// openTree returns the tree of a paged value.
func (u *Txn) openTree(v *Value) (*tree, error) {
	h := treeHeaderOf(v)
	if h.draft > 0 && h.draft <= uint64(len(u.drafts)) {
		return u.drafts[h.draft-1], nil
	}
	if h.height > 0 {
		if top := decodeNode(v.Members[1:], int(h.height)); top != nil {
			return &tree{id: h.tree, next: h.next, top: top.describe()}, nil
		}
	}
	return nil, errBrokenTree
}

// load returns the node of a child, or nil after an error.
func (c *Collection) load(parent *node, i int) *node {
	ref := &parent.children[i]
	if c.err != nil {
		return nil
	}
	if ref.node != nil {
		return ref.node
	}
	var entry *cacheEntry
	entry, c.err = c.txn.readPage(c.tree, ref)
	if c.err != nil {
		return nil
	}
	n := decodeNode(entry.Value.record.Members, parent.height-1)
	if n == nil || n.describe().count != ref.count {
		c.err = errBrokenTree
		return nil
	}
	n.page = ref.page
	n.base = entry
	ref.node = n
	return n
}

// knownPage returns a page if it is in memory, and need not be read again from the store. A page with the
// right stamp is valid at any age and consistency level, because its root vouches for it.
func (u *Txn) knownPage(key proto.Key, stamp proto.Version) (entry *cacheEntry, ok bool) {
	entry = u.pages[key]
	if entry != nil {
		return entry, true
	}
	if entry, ok = u.snapshot[key]; ok {
		return entry, true
	}
	entry, ok = u.manager.table.Peek(key)
	return entry, ok && entry.Value.record.Version >= stamp
}

// readPage returns the revision of a page that ref describes.
func (u *Txn) readPage(t *tree, ref *child) (entry *cacheEntry, err error) {
	key := u.manager.pageKey(t.id, ref.page)
	entry, ok := u.knownPage(key, ref.stamp)
	if !ok {
		if entry, err = u.readRecord(u.ctx, key, record.Want{Level: record.Latest}); err != nil {
			return nil, err
		}
	}
	if entry == nil || entry.Value.record.Version != ref.stamp {
		return nil, u.mismatch(t, key)
	}
	u.notePage(key, entry)
	return entry, nil
}

func (u *Txn) notePage(key proto.Key, entry *cacheEntry) {
	if u.pages == nil {
		u.pages = map[proto.Key]*cacheEntry{}
	}
	if entry != nil && u.pages[key] == nil {
		u.read += entry.Value.Size()
	}
	u.pages[key] = entry
}

// prefetch reads the pages of some children in one batch.
func (c *Collection) prefetch(children []child) {
	if len(children) < 2 || c.err != nil {
		return
	}
	var keys []proto.Key
	for _, ref := range children {
		if ref.node == nil {
			key := c.txn.manager.pageKey(c.tree.id, ref.page)
			if _, ok := c.txn.knownPage(key, ref.stamp); !ok {
				keys = append(keys, key)
			}
		}
	}
	if len(keys) < 2 {
		return
	}
	var entries []*cacheEntry
	entries, c.err = c.txn.readRecords(keys)
	for i, entry := range entries {
		c.txn.notePage(keys[i], entry)
	}
}

// mismatch returns the error for a record that does not belong to the revision of its tree that the transaction has
// read. Unless they were read in one snapshot, the tree has changed since, and the transaction is repeated on one.
func (u *Txn) mismatch(t *tree, key proto.Key) error {
	_, together := u.snapshot[key]
	for _, v := range u.order {
		if _, inside := u.snapshot[v.key]; !inside && v.storedTree() == t.id {
			together = false
		}
	}
	if together {
		return errBrokenTree
	}
	u.notePage(key, nil)
	u.torn = t
	return record.ErrStale
}

const (
	// maxTornReads is how often a reader is repeated on the pages that it has needed so far. That is enough to reach a
	// leaf. A reader that still finds changed pages gets a snapshot of the whole tree, which writers cannot disturb.
	maxTornReads = 4
	// maxTornWrites is the same for a command that may write. It is higher, because slow attempts conflict more often.
	maxTornWrites = 12
	// sparePages is how many pages that do not exist yet are added to that snapshot, for each failed attempt.
	sparePages = 16
)

// keysAfterTear returns the keys of the snapshot for the next attempt, after the given number of mismatches.
func (u *Txn) keysAfterTear(tears int) ([]proto.Key, error) {
	keys := slices.AppendSeq(u.snapshotKeys(), maps.Keys(u.pages))
	for _, v := range u.order {
		if v.storedTree() == u.torn.id && (tears >= maxTornWrites || tears >= maxTornReads && !v.decides) {
			pages, err := u.listPages(v.key, sparePages*tears)
			if err != nil {
				return nil, err
			}
			keys = append(keys, pages...)
		}
	}
	return distinct(keys), nil
}

// distinct returns a copy of one tenant's keys without duplicates.
func distinct(keys []proto.Key) []proto.Key {
	byID := func(a, b proto.Key) int { return strings.Compare(a.ID, b.ID) }
	return slices.Compact(slices.SortedFunc(slices.Values(keys), byID))
}

// listPages returns the keys of the pages under a root, and of the next spare ones. It ignores stamps, so it may miss a
// page that moves meanwhile.
func (u *Txn) listPages(root proto.Key, spare int) (keys []proto.Key, err error) {
	entry, err := u.manager.read(u.ctx, root.ID, record.Want{Level: record.Latest})
	if entry == nil || treeHeaderOf(&entry.Value.record).height == 0 {
		return nil, err
	}
	h, level := treeHeaderOf(&entry.Value.record), [][][]byte{entry.Value.record.Members[1:]}
	for height := int(h.height); len(level) > 0; height-- {
		start := len(keys)
		for _, members := range level {
			if n := decodeNode(members, height); n != nil {
				for _, ref := range n.children {
					keys = append(keys, u.manager.pageKey(h.tree, ref.page))
				}
			}
		}
		level = nil
		if height == 1 || start == len(keys) {
			break
		}
		entries, err := u.manager.table.GetMany(u.ctx, distinct(keys[start:]))
		if err != nil {
			return nil, err
		}
		for _, entry := range entries {
			level = append(level, entry.Value.record.Members)
		}
	}
	for i := range uint64(spare) {
		keys = append(keys, u.manager.pageKey(h.tree, h.next+i))
	}
	return keys, nil
}

// storedTree returns the tree of the record that v was read from, or zero.
func (v *usedValue) storedTree() uint64 {
	if v.base == nil {
		return 0
	}
	return treeHeaderOf(&v.base.Value.record).tree
}
