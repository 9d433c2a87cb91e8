package filecache

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"sync"
)

var (
	// ErrWrite is wrapped by the error of [Blob.Fill] if the file could not be written.
	ErrWrite = errors.New("writing the cache file")
	// ErrRead is wrapped by the errors of a [Reader] if the file is missing, corrupt or unreadable.
	ErrRead = errors.New("reading the cache file")

	errChecksum = errors.New("checksum mismatch")
)

const (
	// chunkBytes is the amount of data covered by one checksum.
	chunkBytes = 32 << 10
	// storedChunk is the size of a full chunk in the file, where its checksum follows it.
	storedChunk = chunkBytes + crc32.Size

	idBytes = 16
	// RefBytes is the length of the result of [Blob.Ref].
	RefBytes = idBytes + 8
)

// Blob is an immutable value that is too large to hold in memory. It can be read at any offset, even while it is being
// written. Only its writer and its readers hold file descriptors. It is safe for concurrent use.
//
// A blob has a random ID instead of a key, so its file is never overwritten. Store [Blob.Ref] to find it again.
type Blob struct {
	cache *Cache
	id    [idBytes]byte
	size  int64
	path  string
	name  string
	out   *os.File // owned by Fill

	mu      sync.Mutex    // guards all fields below
	written int64         // bytes that can be read from the file
	tail    []byte        // the bytes after those, until they fill a chunk
	err     error         // why Fill failed
	moved   chan struct{} // closed on the next change; nil if there are no waiters
}

func (c *Cache) newBlob(id [idBytes]byte, size int64) *Blob {
	name := fmt.Sprintf("%x%s", id, suffix)
	return &Blob{cache: c, id: id, size: size, name: name, path: c.path(name)}
}

// Create reserves space for a blob of size bytes, evicting older values if necessary. The caller must call Fill.
func (c *Cache) Create(size int64) (*Blob, error) {
	var id [idBytes]byte
	_, _ = rand.Read(id[:]) // never fails
	b := c.newBlob(id, size)
	if !c.reserve(onDisk(b.fileSize())) {
		return nil, ErrNoRoom
	}
	var err error
	if b.out, err = os.OpenFile(b.path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, fileMode); err != nil {
		c.release(onDisk(b.fileSize()))
		return nil, err
	}
	c.unwritten.Add(size)
	return b, nil
}

// Ref returns a reference for [Cache.Blob], which is valid once Fill has succeeded.
func (b *Blob) Ref() [RefBytes]byte {
	return [RefBytes]byte(binary.BigEndian.AppendUint64(b.id[:], uint64(b.size)))
}

// Blob returns the blob with the given reference. It may have been evicted: see [Blob.Touch].
func (c *Cache) Blob(ref [RefBytes]byte) *Blob {
	b := c.newBlob([idBytes]byte(ref[:]), int64(binary.BigEndian.Uint64(ref[idBytes:])))
	b.written = b.size
	return b
}

// Size returns the length of the complete blob in bytes.
func (b *Blob) Size() int64 { return b.size }

// Received returns the number of bytes that can be read without waiting.
func (b *Blob) Received() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.written + int64(len(b.tail))
}

func (b *Blob) fileSize() int64 { return b.size + (b.size+chunkBytes-1)/chunkBytes*crc32.Size }

// Touch reports whether a completed blob is still in the cache, and makes it the last value to be evicted.
func (b *Blob) Touch() bool {
	if !b.cache.touch(b.name) {
		return false
	}
	file, err := os.Stat(b.path)
	return err == nil && file.Size() == b.fileSize()
}

// checksum covers a chunk and its position, so that it also detects data from another file or offset.
func (b *Blob) checksum(offset int64, chunk []byte) uint32 {
	return crc32.Update(binary.BigEndian.Uint32(b.id[:])+uint32(offset/chunkBytes), checksums, chunk)
}

// Fill reads the blob's contents from source and returns the number of bytes read. If it fails, the blob is deleted.
// It calls done with the outcome before readers can see the last byte or the error.
func (b *Blob) Fill(source io.Reader, done func(error)) (received int64, err error) {
	received, err = b.copyFrom(source)
	if failed := b.out.Close(); failed != nil && err == nil {
		err = fmt.Errorf("%w: %w", ErrWrite, failed)
	}
	b.cache.unwritten.Add(received - b.size)
	if err == nil {
		b.cache.add(b.name, onDisk(b.fileSize()))
	} else {
		_ = os.Remove(b.path) // on failure, the next Open adopts the file
		b.cache.release(onDisk(b.fileSize()))
	}
	defer b.update(func() {
		b.err = err
		if err == nil {
			b.written, b.tail = b.size, nil
		}
	})
	done(err)
	return received, err
}

// copyFrom writes the file, and passes all but the last read on to the readers.
func (b *Blob) copyFrom(source io.Reader) (received int64, err error) {
	buf := make([]byte, storedChunk)
	for offset := int64(0); offset < b.size; offset += chunkBytes {
		chunk := buf[:min(chunkBytes, b.size-offset)]
		for filled := 0; filled < len(chunk); {
			if err == io.EOF {
				return received, io.ErrUnexpectedEOF
			} else if err != nil {
				return received, err
			}
			var n int
			n, err = source.Read(chunk[filled:])
			filled, received = filled+n, received+int64(n)
			b.cache.unwritten.Add(-int64(n))
			if filled < len(chunk) {
				b.update(func() { b.tail = chunk[:filled] })
			}
		}
		if _, err := b.out.Write(binary.BigEndian.AppendUint32(chunk, b.checksum(offset, chunk))); err != nil {
			return received, fmt.Errorf("%w: %w", ErrWrite, err)
		}
		if received < b.size {
			b.update(func() { b.written, b.tail = received, nil })
		}
	}
	return received, nil
}

// update applies a change and wakes the waiting readers.
func (b *Blob) update(change func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	change()
	if b.moved != nil {
		close(b.moved)
		b.moved = nil
	}
}

// Await blocks until the byte at offset can be read. It fails if Fill fails before that, or when ctx is done.
func (b *Blob) Await(ctx context.Context, offset int64) error {
	_, err := b.readTail(ctx, nil, offset)
	return err
}

// readTail waits for the byte at offset. If that is not yet in the file, it copies the bytes from there on to p.
func (b *Blob) readTail(ctx context.Context, p []byte, offset int64) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for offset >= b.written+int64(len(b.tail)) {
		if b.err != nil {
			return 0, b.err
		}
		if ctx.Err() != nil {
			return 0, context.Cause(ctx)
		}
		if b.moved == nil {
			b.moved = make(chan struct{})
		}
		moved := b.moved
		b.mu.Unlock()
		select {
		case <-moved:
		case <-ctx.Done():
		}
		b.mu.Lock()
	}
	if offset < b.written {
		return 0, nil
	}
	return copy(p, b.tail[offset-b.written:]), nil
}

// Reader reads a blob and verifies its checksums. It is not safe for concurrent use.
type Reader struct {
	blob   *Blob
	ctx    context.Context
	file   *os.File
	err    error  // from opening the file
	chunk  []byte // the latest verified chunk
	offset int64  // of chunk
}

// NewReader opens the blob, which stays readable even if it is evicted. Reads wait for bytes that have not been written
// yet, until ctx is done. A failure to open the file is reported by the reads. The caller must call Close.
func (b *Blob) NewReader(ctx context.Context) *Reader {
	file, err := os.Open(b.path)
	return &Reader{blob: b, ctx: ctx, file: file, err: err}
}

// Close implements io.Closer.
func (r *Reader) Close() error { return r.file.Close() }

// Section returns a reader for length bytes from offset on, which must lie within the blob. If the file is corrupt, it
// fails before it returns a wrong byte, and removes the blob from the cache.
func (r *Reader) Section(offset, length int64) io.Reader { return &section{r, offset, offset + length} }

type section struct {
	reader  *Reader
	at, end int64
}

// Read implements io.Reader.
func (s *section) Read(p []byte) (int, error) {
	if s.at == s.end {
		return 0, io.EOF
	}
	n, err := s.reader.read(p[:min(int64(len(p)), s.end-s.at)], s.at)
	s.at += int64(n)
	return n, err
}

// read reads from offset to at most the end of its chunk.
func (r *Reader) read(p []byte, offset int64) (int, error) {
	if offset < r.offset || offset >= r.offset+int64(len(r.chunk)) {
		if n, err := r.blob.readTail(r.ctx, p, offset); n > 0 || err != nil || len(p) == 0 {
			return n, err
		}
		if err := r.load(offset - offset%chunkBytes); err != nil {
			return 0, fmt.Errorf("%w %s: %w", ErrRead, r.blob.path, err)
		}
	}
	return copy(p, r.chunk[offset-r.offset:]), nil
}

// load reads and verifies the chunk that starts at offset.
func (r *Reader) load(offset int64) error {
	if r.err != nil {
		return r.err
	}
	if r.chunk == nil {
		r.chunk = make([]byte, storedChunk)
	}
	b, length := r.blob, min(chunkBytes, r.blob.size-offset)
	buf := r.chunk[:length+crc32.Size]
	r.chunk = buf[:0]
	_, err := r.file.ReadAt(buf, offset/chunkBytes*storedChunk)
	if err == nil && binary.BigEndian.Uint32(buf[length:]) != b.checksum(offset, buf[:length]) {
		err = errChecksum
	}
	if err != nil {
		_ = os.Remove(b.path) // as in Remove, its size stays accounted for until eviction
		return err
	}
	r.chunk, r.offset = buf[:length], offset
	return nil
}
