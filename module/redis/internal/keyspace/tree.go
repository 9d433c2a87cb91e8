package keyspace

import (
	"bytes"
	"slices"
	"sort"

	"klatch/proto"
)

// A large collection is a counted B+tree; see docs/contributing/architecture.md#paged-collections. This file has its
// algorithms. page.go has its records and how they are read, pagewrite.go commits them, and collector.go deletes them.

const (
	// maxLeafItems and maxChildren limit the entries of a node, so that a write to a collection of 100,000 members
	// rewrites three records of a few KiB.
	maxLeafItems = 128
	maxChildren  = 48
	// maxNodeBytes is the size above which a node is split, if it has enough entries.
	maxNodeBytes = 16 << 10
	// maxInlineBytes is the size above which even a few items become a tree. It keeps typical sessions in one record.
	maxInlineBytes = 64 << 10
	// memberBytes is the memory that a member takes besides its content.
	memberBytes = 24
)

// tree is a large collection as a transaction sees it.
//
// A modified tree is a draft. A transaction modifies a draft and its nodes in place during the epoch in which it made
// them, and copies them afterwards. A second key that refers to a draft therefore starts a new epoch.
type tree struct {
	id   uint64 // zero until the first commit
	next uint64 // as in treeHeader
	top  child  // its node is stored in the key's record

	draft int      // its position in Txn.drafts, from 1; zero if unmodified
	epoch int      // in which it was modified
	freed []uint64 // pages that it no longer uses
	added int      // bytes
}

// node is the content of a page.
type node struct {
	height   int      // zero for a leaf
	members  [][]byte // of a leaf: alternating keys and data
	children []child  // of an inner node; never empty

	page  uint64      // zero if it has not been stored
	base  *cacheEntry // the stored page
	epoch int         // in which it was modified; zero if it was not
}

// child is a parent's description of a subtree.
type child struct {
	first        []byte // the key of the first item
	count, bytes int    // of all items
	page         uint64
	stamp        proto.Version // the version of the page's record
	node         *node         // nil until it is loaded
}

func totalBytes(members [][]byte) (bytes int) {
	for _, part := range members {
		bytes += len(part)
	}
	return bytes
}

// describe returns the child for a modified node.
func (n *node) describe() child {
	if n.height == 0 {
		return child{first: n.members[0], count: len(n.members) / 2, bytes: totalBytes(n.members), node: n}
	}
	sum := child{first: n.children[0].first, node: n}
	for i := range n.children {
		sum.count, sum.bytes = sum.count+n.children[i].count, sum.bytes+n.children[i].bytes
	}
	return sum
}

// exceeds reports whether n takes more than 1/parts of a page. Large entries cannot make a leaf with one item exceed
// it, or an inner node with three children, so splitting ends.
func (n *node) exceeds(parts int) bool {
	if n.height == 0 {
		items := len(n.members) / 2
		return items > maxLeafItems/parts || items*parts > 1 && totalBytes(n.members) > maxNodeBytes/parts
	}
	size := 0
	for i := range n.children {
		size += len(n.children[i].first)
	}
	return len(n.children) > maxChildren/parts || len(n.children) > 3 && size > maxNodeBytes/parts
}

// split appends n to dst, divided into nodes that fit in a page.
func (c *Collection) split(dst []child, n *node) []child {
	if !n.exceeds(1) {
		return append(dst, n.describe())
	}
	right := c.draftNode(node{height: n.height})
	if half := len(n.members) / 4 * 2; n.height == 0 {
		n.members, right.members = slices.Clip(n.members[:half]), n.members[half:]
	} else {
		half = len(n.children) / 2
		n.children, right.children = slices.Clip(n.children[:half]), n.children[half:]
	}
	return c.split(c.split(dst, n), right)
}

// draftNode returns a node with the content n that may be modified in the current epoch.
func (c *Collection) draftNode(n node) *node {
	u := c.txn
	if n.epoch == 0 {
		u.draftNodes++
	}
	u.keyBytes += usedValueBytes + memberBytes*(len(n.members)+3*len(n.children))
	n.epoch = u.epoch()
	return &n
}

// edit returns a loaded node in a form that may be modified.
func (c *Collection) edit(n *node) *node {
	if n.epoch == c.txn.epoch() {
		return n
	}
	n = c.draftNode(*n)
	n.members, n.children = slices.Clone(n.members), slices.Clone(n.children)
	return n
}

// plantTree turns the members of a collection into a tree.
func (c *Collection) plantTree() {
	members := c.members
	if c.unsorted() {
		members = sortFields(members)
	}
	c.members = nil
	c.tree = &tree{added: totalBytes(members)}
	c.editTree()
	c.txn.keyBytes += c.tree.added + memberBytes*len(members)
	c.setTop(c.raise(c.split(nil, c.draftNode(node{members: members}))))
}

// editTree makes c.tree a draft of the current epoch.
func (c *Collection) editTree() {
	if u := c.txn; c.tree.epoch != u.epoch() {
		draft := *c.tree
		draft.draft = len(u.drafts) + 1
		draft.epoch = u.epoch()
		draft.freed = slices.Clip(draft.freed)
		c.tree = &draft
		u.drafts = append(u.drafts, &draft)
	}
}

// raise adds a level above some modified nodes.
func (c *Collection) raise(level []child) []child {
	return c.split(nil, c.draftNode(node{height: level[0].node.height + 1, children: level}))
}

// setTop makes the tree consist of some modified inner nodes, and adjusts its height.
func (c *Collection) setTop(level []child) {
	for len(level) > 1 {
		level = c.raise(level)
	}
	top := level[0].node
	for top.height > 1 && len(top.children) == 1 {
		only := c.load(top, 0)
		if only == nil {
			return
		}
		c.free(only.page)
		top = c.edit(only)
		top.page, top.base = 0, nil
	}
	c.tree.top = top.describe()
}

// spliceTree is Splice for a tree that does not become empty.
func (c *Collection) spliceTree(from, to int, added [][]byte) {
	c.editTree()
	before := c.tree.top
	if level := c.splice(nil, before.node, from, to, added); c.err == nil {
		c.setTop(level)
	}
	grown := max(0, c.tree.top.bytes-before.bytes)
	c.tree.added += grown
	c.txn.keyBytes += grown + 2*memberBytes*max(0, c.tree.top.count-before.count)
}

// splice replaces the ranks [from, to) of a subtree, and appends the nodes that result to dst. It must leave an item.
func (c *Collection) splice(dst []child, n *node, from, to int, added [][]byte) []child {
	n = c.edit(n)
	if n.height == 0 {
		n.members = slices.Replace(n.members, 2*from, 2*to, added...)
		return c.split(dst, n)
	}
	shrinks, first := to-from > len(added)/2, 0
	for ; first < len(n.children)-1 && from >= n.children[first].count; first++ {
		from, to = from-n.children[first].count, to-n.children[first].count
	}
	var replaced []child
	end := first
	for ; c.err == nil && (end == first || to > 0); end++ {
		count := n.children[end].count
		if from == 0 && to >= count && len(added) == 0 {
			c.freeSubtree(n, end)
		} else if below := c.load(n, end); below != nil {
			replaced = c.splice(replaced, below, from, min(to, count), added)
		}
		from = 0
		to -= count
		added = nil
	}
	if c.err != nil {
		return dst
	}
	n.children = slices.Replace(n.children, first, end, replaced...)
	for i := first + len(replaced) - 1; shrinks && i >= first; i-- {
		c.merge(n, i)
	}
	return c.split(dst, n)
}

// merge joins a child that is less than a quarter full with a neighbor, if they fit in one page.
func (c *Collection) merge(parent *node, i int) {
	if len(parent.children) == 1 || parent.children[i].node.exceeds(4) {
		return
	}
	i = min(i, len(parent.children)-2)
	left, right := c.load(parent, i), c.load(parent, i+1)
	if c.err != nil {
		return
	}
	both := *left
	both.members = slices.Concat(left.members, right.members)
	both.children = slices.Concat(left.children, right.children)
	if !both.exceeds(1) {
		c.free(right.page)
		parent.children = slices.Replace(parent.children, i, i+2, c.draftNode(both).describe())
	}
}

func (c *Collection) free(page uint64) {
	if page != 0 {
		c.tree.freed = append(c.tree.freed, page)
	}
}

// freeSubtree frees the pages of a child, without reading its leaves.
func (c *Collection) freeSubtree(parent *node, i int) {
	if parent.height > 1 {
		c.load(parent, i)
	}
	n := parent.children[i].node
	if n == nil {
		c.free(parent.children[i].page)
		return
	}
	c.free(n.page)
	for i := range n.children {
		c.freeSubtree(n, i)
	}
}

// findLeaf returns the members of the leaf in which a key belongs, and the rank of its first item.
func (c *Collection) findLeaf(key []byte) (members [][]byte, rank int) {
	n := c.tree.top.node
	for n.height > 0 {
		i := sort.Search(len(n.children)-1, func(i int) bool { return bytes.Compare(n.children[i+1].first, key) > 0 })
		for j := range i {
			rank += n.children[j].count
		}
		n = c.load(n, i)
		if n == nil {
			return nil, 0
		}
	}
	return n.members, rank
}

// walk is an iteration over a collection. Its methods visit the ranks [from, to) of a subtree, which they clamp, and
// report whether to continue.
type walk struct {
	*Collection
	reverse bool
	yield   func(Item) bool
	leaves  int // visited so far
}

func (w *walk) leaf(members [][]byte, from, to int) bool {
	w.leaves++
	from = max(from, 0)
	to = min(to, len(members)/2)
	for i := from; i < to; i++ {
		rank := i
		if w.reverse {
			rank = from + to - 1 - i
		}
		if !w.yield(Item{members[2*rank], members[2*rank+1]}) {
			return false
		}
	}
	return true
}

func (w *walk) inner(n *node, from, to int) bool {
	type part struct{ index, offset int }
	var parts []part
	for i, offset := 0, 0; i < len(n.children) && offset < to; i, offset = i+1, offset+n.children[i].count {
		if offset+n.children[i].count > from {
			parts = append(parts, part{i, offset})
		}
	}
	if w.reverse {
		slices.Reverse(parts)
	}
	fetched := 0
	for at, p := range parts {
		// The loop may end at any item, so read ahead only as many leaves as it has consumed.
		if n.height == 1 && at >= fetched {
			fetched = min(at+max(w.leaves, 1), len(parts))
			last := parts[fetched-1].index
			w.prefetch(n.children[min(p.index, last) : max(p.index, last)+1])
		}
		switch below := w.load(n, p.index); {
		case below == nil,
			below.height == 0 && !w.leaf(below.members, from-p.offset, to-p.offset),
			below.height > 0 && !w.inner(below, from-p.offset, to-p.offset):
			return false
		}
	}
	return true
}
