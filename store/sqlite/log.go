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

// logFile is a write-ahead log that combines the frames of a commit into few system calls. SQLite makes two per frame.
//
// The buffer is written together with the commit's last frame, so SQLite sees any error as that of a write, and the
// whole commit is in the file before SQLite syncs it or shows it to readers.
type logFile struct {
	vfs.File

	buffering bool // a commit is in progress, and its last frame is incomplete
	lastFrame bool // the header of the last frame has been buffered
	buffer    []byte
	offset    int64 // of buffer in the file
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
	f.lastFrame = false
	defer func() {
		f.buffering = false
		f.buffer = f.buffer[:0]
	}()
	return do()
}

func (f *logFile) WriteAt(p []byte, offset int64) (int, error) {
	if !f.buffering {
		return f.File.WriteAt(p, offset)
	}
	if offset != f.offset+int64(len(f.buffer)) || len(f.buffer) >= logBufferBytes {
		if err := f.flush(); err != nil {
			return 0, err
		}
	}
	if len(f.buffer) == 0 {
		f.offset = offset
	}
	f.buffer = append(f.buffer, p...)
	if f.lastFrame {
		f.buffering = false
		return len(p), f.flush()
	}
	// Only the header of a commit's last frame has a database size. See https://sqlite.org/fileformat2.html#walformat.
	f.lastFrame = len(p) == frameHeader && binary.BigEndian.Uint32(p[4:]) != 0
	return len(p), nil
}

func (f *logFile) flush() error {
	if len(f.buffer) == 0 {
		return nil
	}
	_, err := f.File.WriteAt(f.buffer, f.offset)
	f.buffer = f.buffer[:0]
	return err // not wrapped, because SQLite's error code is found by type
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
