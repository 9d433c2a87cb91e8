package proto

import (
	"bytes"
	"encoding/binary"
	"iter"
	"math"
	"slices"
	"sort"
)

// ContentKind is the format of an attribute's data, which is always stored verbatim. JSON lets the HTTP API render the
// attribute as JSON and apply merge patches to it.
type ContentKind uint8

// The content kinds.
const (
	Opaque ContentKind = 0
	JSON   ContentKind = 1
)

// Attribute is a named session value. Data is shared and must not be modified.
type Attribute struct {
	Kind ContentKind
	Data []byte
}

// Attributes is an immutable set of session attributes, sorted by name, that requests can share. The zero value is
// empty.
//
// A node caches many sessions. A map would usually be larger than its data and give the garbage collector two pointers
// to trace per attribute, so all attributes are packed into one pointer-free block.
type Attributes struct {
	// block holds one entry per attribute, followed by the names and data. An entry consists of the name offset (4
	// bytes), the data offset (4 bytes) and the kind. Data ends where the next name begins.
	block []byte
}

const entryBytes = 9

// namedAttribute is an unpacked attribute.
type namedAttribute struct {
	name []byte
	Attribute
}

// fewAttributes is the capacity of temporary slices, enough to keep them on the stack for most sessions.
const fewAttributes = 24

func packAttributes(sorted []namedAttribute) Attributes {
	entries := len(sorted) * entryBytes
	size := entries
	for _, a := range sorted {
		size += len(a.name) + len(a.Data)
	}
	block := slices.Grow([]byte(nil), size)[:entries] // unlike make, Grow reports the allocated size as capacity
	for i, a := range sorted {
		entry := block[i*entryBytes:]
		binary.LittleEndian.PutUint32(entry, uint32(len(block)))
		binary.LittleEndian.PutUint32(entry[4:], uint32(len(block)+len(a.name)))
		entry[8] = byte(a.Kind)
		block = append(append(block, a.name...), a.Data...)
	}
	return Attributes{block}
}

func (a Attributes) offset(at int) int { return int(binary.LittleEndian.Uint32(a.block[at:])) }

func (a Attributes) at(i int) namedAttribute {
	entry := i * entryBytes
	name := a.offset(entry)
	data := a.offset(entry + 4)
	end := len(a.block)
	if i+1 < a.Len() {
		end = a.offset(entry + entryBytes)
	}
	return namedAttribute{a.block[name:data], Attribute{ContentKind(a.block[entry+8]), a.block[data:end:end]}}
}

// Len returns the number of attributes.
func (a Attributes) Len() int {
	if len(a.block) == 0 {
		return 0
	}
	return a.offset(0) / entryBytes
}

// Size returns the memory used by the attributes, in bytes.
func (a Attributes) Size() int { return cap(a.block) }

// Equal reports whether a and other have the same names and values.
func (a Attributes) Equal(other Attributes) bool { return bytes.Equal(a.block, other.block) }

// Get returns the named attribute and whether it exists.
func (a Attributes) Get(name string) (Attribute, bool) {
	i := sort.Search(a.Len(), func(i int) bool { return string(a.at(i).name) >= name })
	if i == a.Len() || string(a.at(i).name) != name {
		return Attribute{}, false
	}
	return a.at(i).Attribute, true
}

// All iterates over the attributes in name order.
func (a Attributes) All() iter.Seq2[string, Attribute] {
	return func(yield func(string, Attribute) bool) {
		for i := range a.Len() {
			if one := a.at(i); !yield(string(one.name), one.Attribute) {
				return
			}
		}
	}
}

// With returns a copy of a with the attributes in remove deleted and those in set added. Their data is copied.
func (a Attributes) With(set map[string]Attribute, remove map[string]bool) Attributes {
	all := make([]namedAttribute, 0, fewAttributes)
	for i := range a.Len() {
		old := a.at(i)
		if _, replaced := set[string(old.name)]; !replaced && !remove[string(old.name)] {
			all = append(all, old)
		}
	}
	for name, value := range set {
		all = append(all, namedAttribute{[]byte(name), value})
	}
	slices.SortFunc(all, func(a, b namedAttribute) int { return bytes.Compare(a.name, b.name) })
	return packAttributes(all)
}

// attributes codes a flat array with the name, kind and data of each attribute.
func (c *Codec) attributes(a *Attributes) {
	n := c.groups(a.Len(), 3)
	if c.decoding {
		*a = c.decodeAttributes(n)
		return
	}
	for i := range n {
		one := a.at(i)
		must(c.enc.EncodeString(string(one.name)))
		must(c.enc.EncodeUint(uint64(one.Kind)))
		c.Bytes(&one.Data)
	}
}

// decodeAttributes decodes n attributes, copying their bytes only once.
func (c *Codec) decodeAttributes(n int) Attributes {
	all := make([]namedAttribute, 0, fewAttributes)
	for i := 0; i < n && c.err == nil; i++ {
		name := c.view()
		kind := c.bounded("content kind", 0, math.MaxUint8)
		data := c.view()
		if i > 0 && bytes.Compare(all[i-1].name, name) >= 0 {
			c.corrupt("the attributes are not sorted")
		}
		all = append(all, namedAttribute{name, Attribute{ContentKind(kind), data}})
	}
	return packAttributes(all)
}
