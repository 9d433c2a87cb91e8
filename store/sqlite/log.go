package sqlite

import (
	"encoding/binary"
	"fmt"

	"github.com/ncruces/go-sqlite3"
	"github.com/ncruces/go-sqlite3/vfs"
)

// vfsName is the name under which logVFS is registered. Only connections that name it use it.
const vfsName = "klatch"

func init() { vfs.Register(vfsName, logVFS{vfs.Find("os").(vfs.VFSFilename)}) }

// logVFS is the default file system, except that it opens write-ahead logs as [logFile].
type logVFS struct{ vfs.VFSFilename }

func (v logVFS) OpenFilename(name *vfs.Filename, flags vfs.OpenFlag) (vfs.File, vfs.OpenFlag, error) {
	file, opened, err := v.VFSFilename.OpenFilename(name, flags)
	if err == nil && flags&vfs.OPEN_WAL != 0 {
		file = &logFile{File: file}
	}
	return file, opened, err
}

// logBufferBytes is the amount of buffered frames that triggers a write.
const logBufferBytes = 256 << 10

// logFile is a write-ahead log that combines the frames of a commit into few system calls. SQLite makes two per frame:
// first for the page, and then for the header before it. Writes in any other order reach the file one by one.
//
// The buffer is written together with the commit's last frame, so SQLite sees any error as that of a write, and the
// whole commit is in the file before SQLite syncs it or shows it to readers.
type logFile struct {
	vfs.File

	buffering bool   // a commit is in progress, and its last frame is incomplete
	frames    extent // complete frames
	page      extent // a page whose header has not been written yet
}

// extent is data that has yet to be written at an offset.
type extent struct {
	data   []byte
	offset int64
}

// flush writes the extent, and empties it.
func (e *extent) flush(file vfs.File) error {
	if len(e.data) == 0 {
		return nil
	}
	_, err := file.WriteAt(e.data, e.offset)
	e.data = e.data[:0]
	return err // not wrapped, because SQLite's error code is found by type
}

// logOf returns the log of a connection that is in WAL mode and has read the database.
func logOf(c *sqlite3.Conn) (*logFile, error) {
	file, err := c.FileControl("main", sqlite3.FCNTL_JOURNAL_POINTER)
	if err != nil {
		return nil, err
	}
	log, ok := file.(*logFile)
	if !ok {
		return nil, fmt.Errorf("the write-ahead log is a %T", file)
	}
	return log, nil
}

// commit calls do, which must execute COMMIT, with buffering enabled. It discards what a failed commit leaves in the
// buffer: once the lock is released, that part of the file belongs to the next writer.
func (f *logFile) commit(do func() error) error {
	f.buffering = true
	defer func() {
		f.buffering = false
		f.frames.data = f.frames.data[:0]
		f.page.data = f.page.data[:0]
	}()
	return do()
}

func (f *logFile) WriteAt(p []byte, offset int64) (int, error) {
	if !f.buffering {
		return f.File.WriteAt(p, offset)
	}
	if len(p) != frameHeader {
		return len(p), f.holdPage(p, offset)
	}
	// Only the header of a commit's last frame has a database size. See https://sqlite.org/fileformat2.html#walformat.
	f.buffering = binary.BigEndian.Uint32(p[4:]) == 0
	if len(f.page.data) > 0 && f.page.offset == offset+frameHeader {
		return len(p), f.addFrame(p, offset)
	}
	if err := f.flush(); err != nil {
		return 0, err
	}
	return f.File.WriteAt(p, offset)
}

// holdPage keeps a page until its header follows.
func (f *logFile) holdPage(page []byte, offset int64) error {
	if len(f.page.data) > 0 { // it has none, since it replaces a page that this transaction has logged before
		if err := f.flush(); err != nil {
			return err
		}
	}
	f.page = extent{append(f.page.data, page...), offset}
	return nil
}

// addFrame buffers a header, and the page that belongs to it.
func (f *logFile) addFrame(header []byte, offset int64) error {
	if offset != f.frames.offset+int64(len(f.frames.data)) || len(f.frames.data) >= logBufferBytes {
		if err := f.frames.flush(f.File); err != nil {
			return err
		}
		f.frames.offset = offset
	}
	f.frames.data = append(append(f.frames.data, header...), f.page.data...)
	f.page.data = f.page.data[:0]
	if f.buffering {
		return nil
	}
	return f.flush()
}

func (f *logFile) flush() error {
	if err := f.frames.flush(f.File); err != nil {
		return err
	}
	return f.page.flush(f.File)
}

func (f *logFile) ReadAt(p []byte, offset int64) (int, error) {
	if err := f.flush(); err != nil {
		return 0, err
	}
	return f.File.ReadAt(p, offset)
}

// Sync finds data in the buffer only when it is the header of a new log.
func (f *logFile) Sync(flags vfs.SyncFlag) error {
	if err := f.flush(); err != nil {
		return err
	}
	return f.File.Sync(flags)
}
