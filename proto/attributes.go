package proto

import (
	"bytes"
	"encoding/binary"
	"iter"
	"math"
	"slices"
	"sort"

	"github.com/vmihailenco/msgpack/v5/msgpcode"
)

// ContentKind is the format of an attribute's data, which is always returned verbatim. JSON lets the HTTP API render
// the attribute as JSON and apply merge patches to it, and lets nodes compress it.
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
	// compressed has an element per attribute, which is nil if its data is in block. Few sessions have compressed
	// values, so this is a pointer, which is nil for all others.
	compressed *[]*compressedValue
}

const (
	entryBytes = 9

	// Compressing a smaller session saves no page on disk, and a smaller value has too few repetitions.
	minCompressedSession = 8 << 10
	minCompressedValue   = 512
	// worthwhileRatio excludes random data in Base64, which shrinks to three quarters at best.
	worthwhileRatio = 0.7
)

// namedAttribute is an unpacked attribute.
type namedAttribute struct {
	name []byte
	Attribute
	compressed *compressedValue // if set, it takes the place of Data
}

// value returns the attribute, and expands it if necessary.
func (a namedAttribute) value() Attribute {
	if a.compressed != nil {
		a.Data, _ = a.compressed.peek() // Attributes.Expand reports the error
	}
	return a.Attribute
}

// size returns the length of the data, without expanding it.
func (a namedAttribute) size() int {
	if a.compressed != nil {
		return a.compressed.size
	}
	return len(a.Data)
}

// sameValue reports whether a and other have the same kind and data. It expands them only as a last resort.
func (a namedAttribute) sameValue(other namedAttribute) bool {
	if a.Kind != other.Kind || a.size() != other.size() {
		return false
	}
	return a.compressed != nil && a.compressed == other.compressed || bytes.Equal(a.value().Data, other.value().Data)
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
	var compressed *[]*compressedValue
	for i, a := range sorted {
		entry := block[i*entryBytes:]
		binary.LittleEndian.PutUint32(entry, uint32(len(block)))
		binary.LittleEndian.PutUint32(entry[4:], uint32(len(block)+len(a.name)))
		entry[8] = byte(a.Kind)
		block = append(append(block, a.name...), a.Data...)
		if a.compressed == nil {
			continue
		}
		if compressed == nil {
			compressed = new(make([]*compressedValue, len(sorted)))
		}
		(*compressed)[i] = a.compressed
	}
	return Attributes{block, compressed}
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
	value := Attribute{ContentKind(a.block[entry+8]), a.block[data:end:end]}
	if a.compressed == nil {
		return namedAttribute{a.block[name:data], value, nil}
	}
	return namedAttribute{a.block[name:data], value, (*a.compressed)[i]}
}

// compressedValues iterates over the values that are compressed.
func (a Attributes) compressedValues(yield func(*compressedValue) bool) {
	if a.compressed == nil {
		return
	}
	for _, v := range *a.compressed {
		if v != nil && !yield(v) {
			return
		}
	}
}

// Len returns the number of attributes.
func (a Attributes) Len() int {
	if len(a.block) == 0 {
		return 0
	}
	return a.offset(0) / entryBytes
}

// Size returns the memory used by the attributes once they are expanded, in bytes.
func (a Attributes) Size() int {
	if a.compressed == nil {
		return cap(a.block)
	}
	size := cap(a.block) + 8*a.Len()
	for v := range a.compressedValues {
		size += compressedOverhead + cap(v.frame) + v.size
	}
	return size
}

// StoredSize returns the bytes that the attributes take in a record, to within a few for each.
func (a Attributes) StoredSize() int {
	size := len(a.block)
	for v := range a.compressedValues {
		size += len(v.frame)
	}
	return size
}

// ExpandedSize returns what StoredSize would be without compression.
func (a Attributes) ExpandedSize() int {
	size := len(a.block)
	for v := range a.compressedValues {
		size += v.size
	}
	return size
}

// Compressed reports whether any value is compressed.
func (a Attributes) Compressed() bool { return a.compressed != nil }

// Compress returns a with its large JSON values compressed, unless a is small or exceeds [MaxExpandedBytes].
//
// Each value is compressed on its own. So a change costs nothing for the other values, and the size of one value
// reveals nothing about another.
func (a Attributes) Compress() Attributes { return a.compress(Attributes{}, 1) }

// CompressChanged is like Compress, but leaves a value plain if it barely shrinks, because a cache holds both forms.
// It does not try a value again that has stayed plain in old, the previous revision.
func (a Attributes) CompressChanged(old Attributes) Attributes {
	if old.ExpandedSize() < minCompressedSession { // nothing has been tried
		old = Attributes{}
	}
	return a.compress(old, worthwhileRatio)
}

// compress compresses the values that shrink to less than ratio of their size, except those that are plain in tried.
func (a Attributes) compress(tried Attributes, ratio float64) Attributes {
	if size := a.ExpandedSize(); size < minCompressedSession || size > MaxExpandedBytes {
		return a
	}
	var all []namedAttribute // nil until a value shrinks
	for i := range a.Len() {
		one := a.at(i)
		if one.Kind != JSON || len(one.Data) < minCompressedValue || tried.hasPlain(one) {
			continue
		}
		v := compress(one.Data)
		if float64(len(v.frame)) >= ratio*float64(v.size) {
			continue
		}
		if all == nil {
			all = a.unpack()
		}
		all[i].compressed = v
		all[i].Data = nil
	}
	if all == nil {
		return a
	}
	return packAttributes(all)
}

// unpack reverses packAttributes.
func (a Attributes) unpack() []namedAttribute {
	all := make([]namedAttribute, a.Len())
	for i := range all {
		all[i] = a.at(i)
	}
	return all
}

// hasPlain reports whether a has the attribute, with the same value and uncompressed.
func (a Attributes) hasPlain(one namedAttribute) bool {
	i, ok := a.find(string(one.name))
	return ok && a.at(i).compressed == nil && a.at(i).sameValue(one)
}

// Unexpanded returns the bytes that Expand would allocate.
func (a Attributes) Unexpanded() (size int) {
	for v := range a.compressedValues {
		if !v.expanded.Load() {
			size += v.size
		}
	}
	return size
}

// Expand expands all compressed values and keeps the result. Until then, each use of a value expands a temporary copy.
//
// It returns [ErrCorrupt] for a forged value, which has the right checksum but does not expand to its size. Get and All
// return such a value as null.
func (a Attributes) Expand() error {
	for v := range a.compressedValues {
		if _, err := v.expand(); err != nil {
			return err
		}
	}
	return nil
}

// Equal reports whether a and other have the same names and values, whether or not those are compressed.
func (a Attributes) Equal(other Attributes) bool {
	if a.compressed == other.compressed {
		return bytes.Equal(a.block, other.block)
	}
	if a.Len() != other.Len() {
		return false
	}
	for i := range a.Len() {
		if one, two := a.at(i), other.at(i); !bytes.Equal(one.name, two.name) || !one.sameValue(two) {
			return false
		}
	}
	return true
}

// Differences iterates over the names of the attributes that only one of a and other has, or whose values differ.
func (a Attributes) Differences(other Attributes) iter.Seq[string] {
	return func(yield func(string) bool) {
		for i := range a.Len() {
			one := a.at(i)
			j, found := other.find(string(one.name))
			if same := found && one.sameValue(other.at(j)); !same && !yield(string(one.name)) {
				return
			}
		}
		for name := range other.Sizes() {
			if !a.Has(name) && !yield(name) {
				return
			}
		}
	}
}

// Has reports whether the named attribute exists. Unlike Get, it expands nothing.
func (a Attributes) Has(name string) bool {
	_, ok := a.find(name)
	return ok
}

// SizeOf returns the length of the named attribute's data, or 0 if it does not exist. It expands nothing.
func (a Attributes) SizeOf(name string) int {
	if i, ok := a.find(name); ok {
		return a.at(i).size()
	}
	return 0
}

// SameValue reports whether the named attribute is equal in a and other, or exists in neither.
func (a Attributes) SameValue(name string, other Attributes) bool {
	i, here := a.find(name)
	j, there := other.find(name)
	return here == there && (!here || a.at(i).sameValue(other.at(j)))
}

// Get returns the named attribute and whether it exists.
func (a Attributes) Get(name string) (Attribute, bool) {
	i, ok := a.find(name)
	if !ok {
		return Attribute{}, false
	}
	return a.at(i).value(), true
}

// find returns the index of the named attribute and whether it exists.
func (a Attributes) find(name string) (int, bool) {
	nameAt := func(i int) []byte { return a.block[a.offset(i*entryBytes):a.offset(i*entryBytes+4)] }
	i := sort.Search(a.Len(), func(i int) bool { return string(nameAt(i)) >= name })
	return i, i < a.Len() && string(nameAt(i)) == name
}

// Sizes iterates over the names and the lengths of the data, in name order. Unlike All, it expands nothing.
func (a Attributes) Sizes() iter.Seq2[string, int] {
	return func(yield func(string, int) bool) {
		for i := range a.Len() {
			if one := a.at(i); !yield(string(one.name), one.size()) {
				return
			}
		}
	}
}

// All iterates over the attributes in name order.
func (a Attributes) All() iter.Seq2[string, Attribute] {
	return func(yield func(string, Attribute) bool) {
		for i := range a.Len() {
			if one := a.at(i); !yield(string(one.name), one.value()) {
				return
			}
		}
	}
}

// With returns a copy of a with the attributes in remove deleted and those in set added. Their data is copied.
// Unchanged values stay compressed.
func (a Attributes) With(set map[string]Attribute, remove map[string]bool) Attributes {
	all := make([]namedAttribute, 0, fewAttributes)
	for i := range a.Len() {
		old := a.at(i)
		if _, replaced := set[string(old.name)]; !replaced && !remove[string(old.name)] {
			all = append(all, old)
		}
	}
	for name, value := range set {
		one := namedAttribute{name: []byte(name), Attribute: value}
		if a.Compressed() {
			if i, ok := a.find(name); ok && a.at(i).sameValue(one) {
				one = a.at(i)
			}
		}
		all = append(all, one)
	}
	slices.SortFunc(all, func(a, b namedAttribute) int { return bytes.Compare(a.name, b.name) })
	return packAttributes(all)
}

// attributes codes a flat array with the name, kind and data of each attribute. Compressed data is an array.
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
		if one.compressed == nil {
			c.Bytes(&one.Data)
		} else {
			c.compressed(&one.compressed)
		}
	}
}

// decodeAttributes decodes n attributes, copying their bytes only once.
func (c *Codec) decodeAttributes(n int) Attributes {
	all := make([]namedAttribute, 0, fewAttributes)
	var expanded int64
	for i := 0; i < n && c.err == nil; i++ {
		one := namedAttribute{name: c.view()}
		one.Kind = ContentKind(c.bounded("content kind", 0, math.MaxUint8))
		if msgpcode.IsFixedArray(read(c, c.dec.PeekCode)) {
			c.compressed(&one.compressed)
		} else {
			one.Data = c.view()
		}
		if i > 0 && bytes.Compare(all[i-1].name, one.name) >= 0 {
			c.corrupt("the attributes are not sorted")
		}
		expanded += int64(entryBytes + len(one.name) + one.size())
		all = append(all, one)
	}
	a := packAttributes(all)
	if a.Compressed() && expanded > MaxExpandedBytes {
		c.corrupt("the attributes expand to %d bytes, at most %d are allowed", expanded, MaxExpandedBytes)
	}
	return a
}
