package caching

import (
	"bytes"
	"encoding/binary"
	"io"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
	"golang.org/x/time/rate"

	"klatch/module/proxy/internal/httpcache"
)

const (
	// maxTranscoded is the size, in bytes, of the largest body that is compressed or that results from decompression.
	maxTranscoded = 8 << 20
	// codecRate is how many uncompressed bytes a codec converts per second, which takes about a tenth of a CPU core. A
	// visitor can cause a miss with every request, so the work must be bounded by time.
	codecRate = 8 << 20
	// decodeRate is the same for decompression, which is faster.
	decodeRate = 4 * codecRate
	// codecBurst is how many bytes a codec converts at once after a pause.
	codecBurst = 4 * maxTranscoded
	// maxCodecs limits concurrent conversions. A codec keeps about 5 MB once it has been used.
	maxCodecs = 4
	// zstdWindow is well below the 8 MB that clients must support (RFC 9659).
	zstdWindow = 1 << 20
	// gzipLevel is zlib's default.
	gzipLevel = 6
)

// codecs converts bodies between codings, with bounded CPU time and memory. It is safe for concurrent use.
type codecs struct {
	idle       chan *codec
	budget     *rate.Limiter // in uncompressed bytes; also bounds the wait for an idle codec
	decoding   *rate.Limiter // the budget for decompression, without which some clients cannot be served at all
	maxDecoded int

	converted, deferred atomic.Uint64 // attempts that were within and over the budget
}

// codec holds reusable encoders, each created on first use.
type codec struct {
	gzip *gzip.Writer
	zstd *zstd.Encoder
}

// newCodecs returns one codec for every two CPU cores. A decompressed body may have at most maxObject bytes.
func newCodecs(maxObject int) *codecs {
	n := min(max(runtime.GOMAXPROCS(0)/2, 1), maxCodecs)
	c := &codecs{
		idle: make(chan *codec, n), budget: rate.NewLimiter(rate.Limit(n*codecRate), n*codecBurst),
		decoding: rate.NewLimiter(rate.Limit(n*decodeRate), n*codecBurst), maxDecoded: min(maxObject, maxTranscoded),
	}
	for range n {
		c.idle <- &codec{}
	}
	return c
}

// convert compresses an identity body or, if to is identity, decompresses a gzip body. The result is nil if the body is
// incompressible, corrupt or too large. If the budget is exhausted, attempted is false and a later call may succeed.
func (c *codecs) convert(body []byte, to httpcache.Coding, now time.Time) (result []byte, attempted bool) {
	size, budget := len(body), c.budget
	if to == httpcache.Identity {
		budget = c.decoding
		size = declaredSize(body)
		if size < 0 || size > c.maxDecoded {
			return nil, true
		}
	}
	if !budget.AllowN(now, max(size, len(body))) {
		c.deferred.Add(1)
		return nil, false
	}
	c.converted.Add(1)
	one := <-c.idle
	defer func() { c.idle <- one }()
	switch to {
	case httpcache.Identity:
		return gunzip(body, size), true
	case httpcache.Gzip:
		result = one.encodeGzip(body)
	case httpcache.Zstd:
		result = one.encodeZstd(body)
	}
	if len(result) > size-size/16 {
		return nil, true
	}
	return bytes.Clone(result), true // without spare capacity
}

// declaredSize returns the uncompressed size that ends a gzip body (RFC 1952, section 2.3.1), or -1.
func declaredSize(body []byte) int {
	if len(body) < 4 {
		return -1
	}
	return int(int32(binary.LittleEndian.Uint32(body[len(body)-4:])))
}

// gunzip decompresses body, or returns nil unless the result has exactly size bytes. It stops there, so a false size
// cannot make it use more memory or time.
func gunzip(body []byte, size int) []byte {
	reader, err := gzip.NewReader(bytes.NewReader(body))
	if err != nil {
		return nil
	}
	plain := make([]byte, size)
	if _, err := io.ReadFull(reader, plain); err != nil {
		return nil
	}
	if _, err := io.ReadFull(reader, make([]byte, 1)); err != io.EOF { // also verifies the checksum
		return nil
	}
	return plain
}

func (c *codec) encodeGzip(body []byte) []byte {
	if c.gzip == nil {
		c.gzip, _ = gzip.NewWriterLevel(nil, gzipLevel) // fails only for an invalid level
	}
	var out bytes.Buffer
	c.gzip.Reset(&out)
	_, _ = c.gzip.Write(body) // writing to a buffer cannot fail
	_ = c.gzip.Close()
	result := out.Bytes()
	out = bytes.Buffer{} // the writer retains out
	return result
}

func (c *codec) encodeZstd(body []byte) []byte {
	if c.zstd == nil { // NewWriter fails only for invalid options
		c.zstd, _ = zstd.NewWriter(nil,
			zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(zstdWindow), zstd.WithLowerEncoderMem(true))
	}
	return c.zstd.EncodeAll(body, nil)
}
