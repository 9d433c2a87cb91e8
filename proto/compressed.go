package proto

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"math"
	"runtime"
	"sync"
	"sync/atomic"

	"github.com/klauspost/compress/zstd"
)

// MaxExpandedBytes limits [Attributes.ExpandedSize] if any value is compressed. A record that claims more is corrupt.
const MaxExpandedBytes = 17 << 20

// compressedValue is the data of an attribute as a Zstandard frame (RFC 8878). All revisions in which the attribute is
// unchanged share it, so it is compressed once, and cached once. It is safe for concurrent use.
//
// Decoding a record does not expand its values. Scans, expiry and logouts therefore cost what is stored, and a reader
// learns how much memory a record needs before it takes any.
type compressedValue struct {
	frame    []byte
	checksum uint32 // of frame; reveals corruption without an expansion
	size     int    // of the data

	expanded atomic.Bool // data and err are final
	mu       sync.Mutex  // held during the expansion
	data     []byte
	err      error
}

// compressedOverhead is the size of a compressedValue without its frame and data.
const compressedOverhead = 96

// compressors holds the idle encoders. Each takes about 3 MiB from its first use, so there are only a few.
//
// [zstd.Encoder.EncodeAll] has such a pool too, but makes its channel on first use. If that happened in a
// testing/synctest bubble, every use outside that bubble would crash the program.
var compressors = newCompressors(min(runtime.GOMAXPROCS(0), 4))

var decompressor = newDecompressor()

func newCompressors(n int) chan *zstd.Encoder {
	idle := make(chan *zstd.Encoder, n)
	for range n {
		encoder, err := zstd.NewWriter(nil,
			zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(512<<10), zstd.WithLowerEncoderMem(true))
		if err != nil {
			panic(err) // the options are constant
		}
		idle <- encoder
	}
	return idle
}

func newDecompressor() *zstd.Decoder {
	decoder, err := zstd.NewReader(nil, zstd.WithDecodeAllCapLimit(true), zstd.WithDecoderMaxMemory(MaxExpandedBytes))
	if err != nil {
		panic(err) // the options are constant
	}
	return decoder
}

// compress returns the compressed form of data, which it copies.
func compress(data []byte) *compressedValue {
	encoder := <-compressors
	defer func() { compressors <- encoder }()
	var frame bytes.Buffer
	encoder.ResetContentSize(&frame, int64(len(data)))
	_, err := encoder.Write(data)
	must(err)
	must(encoder.Close())
	encoder.Reset(nil) // releases frame

	v := &compressedValue{frame: bytes.Clone(frame.Bytes()), size: len(data), data: bytes.Clone(data)}
	v.checksum = crc32.ChecksumIEEE(v.frame)
	v.expanded.Store(true)
	return v
}

// expand returns the data. If the frame does not have size bytes of it, expand returns JSON's null and ErrCorrupt.
func (v *compressedValue) expand() ([]byte, error) {
	if !v.expanded.Load() {
		v.mu.Lock()
		defer v.mu.Unlock()
		if !v.expanded.Load() {
			v.data, v.err = decompress(v.frame, v.size)
			v.expanded.Store(true)
		}
	}
	return v.data[:len(v.data):len(v.data)], v.err
}

// peek is like expand, but does not make v retain the data.
func (v *compressedValue) peek() ([]byte, error) {
	if v.expanded.Load() {
		return v.expand()
	}
	return decompress(v.frame, v.size)
}

func decompress(frame []byte, size int) ([]byte, error) {
	const slack = 16 // lets the decoder copy whole words, which is faster
	data, err := decompressor.DecodeAll(frame, make([]byte, 0, size+slack))
	if err == nil && len(data) != size {
		err = fmt.Errorf("%d bytes, %d expected", len(data), size)
	}
	if err != nil {
		return []byte("null"), fmt.Errorf("%w: compressed attribute: %w", ErrCorrupt, err)
	}
	return data, nil
}

const compressedFields = 3

// compressed codes a compressed value, without expanding it.
func (c *Codec) compressed(field **compressedValue) {
	if !optional(c, field, compressedFields) {
		return
	}
	v := *field
	set(c, &v.size, int(c.bounded("expanded size", uint64(v.size), MaxExpandedBytes)))
	set(c, &v.checksum, uint32(c.bounded("checksum", uint64(v.checksum), math.MaxUint32)))
	c.Bytes(&v.frame)
	if !c.decoding {
		return
	}
	var header zstd.Header
	c.fail(header.Decode(v.frame))
	if header.FrameContentSize != uint64(v.size) || crc32.ChecksumIEEE(v.frame) != v.checksum {
		c.corrupt("a compressed attribute does not match its size or checksum")
	}
}
