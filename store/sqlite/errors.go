package sqlite

import (
	"context"
	"errors"
	"fmt"

	"github.com/ncruces/go-sqlite3"

	"klatch/store"
	"klatch/store/internal/driver"
)

var (
	// ErrForeignFile is returned by Open if the file is not an SQLite database or belongs to another application. Open
	// leaves such a file untouched.
	ErrForeignFile = errors.New("not a klatch store")

	// ErrNoAccess is returned by Open when the file or its directory cannot be created or written.
	ErrNoAccess = errors.New("store file not writable")
)

var (
	errIncomplete = fmt.Errorf("%w: the file is incomplete", store.ErrUnavailable)

	errNoStore = fmt.Errorf("%w: there is no store", store.ErrInvalid)
	errInUse   = fmt.Errorf("%w: the files are in use", store.ErrUnavailable)

	errNotDatabase  = fmt.Errorf("%w: the file is not an SQLite database: choose another path", ErrForeignFile)
	errOtherProgram = fmt.Errorf("%w: the file is a database of another program: choose another path", ErrForeignFile)

	// errMoved fails writes while the open database is missing from its path.
	errMoved = fmt.Errorf("%w: the file was removed or replaced while it was open", ErrNoAccess)

	// errChanged fails all operations once another program has modified the open files.
	errChanged = fmt.Errorf("%w: another program has changed the open files", ErrNoAccess)

	// unreadable stands in for a CAS that cannot be read. It matches no record.
	unreadable store.CAS = 1 << 63

	errChecksum = fmt.Errorf("%w: its checksum does not match", store.ErrCorrupt)
)

// openFailed maps err to the error that Open returns, with advice for the operator.
func openFailed(ctx context.Context, err error) error {
	switch {
	case ctx.Err() != nil:
		return unavailable(ctx.Err())
	case errors.Is(err, ErrForeignFile), errors.Is(err, ErrNoAccess), errors.Is(err, store.ErrSchema),
		errors.Is(err, errNoStore), errors.Is(err, errInUse), errors.Is(err, errIncomplete):
		return err
	case errors.Is(err, sqlite3.NOTADB):
		return errNotDatabase
	case errors.Is(err, sqlite3.CANTOPEN), errors.Is(err, sqlite3.READONLY), errors.Is(err, sqlite3.PERM):
		return noAccess(err)
	}
	return notWritten(err)
}

// malformed wraps an SQLite corruption error.
func malformed(err error) error { return fmt.Errorf("%w: %w", store.ErrCorrupt, err) }

// unavailable wraps the error of a read, or of a write known not to have been applied, in store.ErrUnavailable.
func unavailable(err error) error {
	switch {
	case errors.Is(err, sqlite3.BUSY):
		return fmt.Errorf("%w: other processes hold the file: %w", store.ErrUnavailable, err)
	case errors.Is(err, sqlite3.CORRUPT) && !errors.Is(err, store.ErrCorrupt):
		err = malformed(err)
	}
	return fmt.Errorf("%w: %w", store.ErrUnavailable, err)
}

// notWritten maps the error of a write known not to have been applied to a store error. It returns a store.RefusedError
// if the file is not writable.
func notWritten(err error) error {
	reason := ""
	switch {
	case errors.Is(err, sqlite3.FULL):
		return driver.NoSpace("the disk of the store is full: make room on it", err)
	case errors.Is(err, sqlite3.IOERR_WRITE):
		reason = "cannot write to the store file: check the user's quota and the disk"
	case errors.Is(err, sqlite3.READONLY), errors.Is(err, sqlite3.PERM), errors.Is(err, sqlite3.CANTOPEN):
		reason = "the file of the store is read-only for this node: " +
			"correct its permissions, and mount its disk for writing"
	case errors.Is(err, errChanged):
		reason = "another program has overwritten, emptied or removed a file of the store, which must be opened again"
	case errors.Is(err, ErrNoAccess):
		reason = "the file of the store was removed or replaced: put it back, or restore a backup"
	default:
		return unavailable(err)
	}
	return &store.RefusedError{Reason: reason, Cause: err}
}

// commitFailed maps a COMMIT error to the error returned for every write in the transaction.
//
// A transaction commits when its last frame is completely in the write-ahead log. It is known not to have committed if:
//   - the file was locked or COMMIT was interrupted, so nothing was written; or
//   - a log write failed, for example on a full disk, so the last frame is missing or incomplete.
//
// After any other failure, such as a failed fsync, the log may contain the whole transaction even though SQLite rolled
// it back. If the process crashes before the log is overwritten, recovery will commit the transaction, so the outcome
// is ambiguous.
func commitFailed(err error) error {
	for _, harmless := range []error{sqlite3.BUSY, sqlite3.INTERRUPT, sqlite3.FULL, sqlite3.IOERR_WRITE} {
		if errors.Is(err, harmless) {
			return notWritten(err)
		}
	}
	return fmt.Errorf("%w: commit: %w", store.ErrAmbiguous, err)
}
