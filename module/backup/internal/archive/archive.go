// Package archive backs up a store to a file, and restores it from one. The two stores may use different drivers.
//
// A backup file is in JSON Lines format: a header, the records, and a trailer with the record count and a checksum.
//
// Node bookkeeping records are not copied.
package archive

import (
	"bufio"
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"klatch/internal/cli/bulk"
	"klatch/internal/membership/identity"
	"klatch/internal/storage/encryption"
	"klatch/proto"
	"klatch/store"
)

// ErrMalformed is returned for a file that is not a backup, is truncated, or has been modified.
var ErrMalformed = errors.New("the file is not a valid backup")

// format is the file format version. Increment it for any change that older releases cannot read.
const format = 3

// header is the first line.
type header struct {
	Format  int       `json:"klatchBackup"`
	Taken   time.Time `json:"taken"`
	History history   `json:"backups,omitempty"` // that of the store
}

// all returns the backups whose records this one continues, including itself.
func (h header) all() history { return h.History.with(h.Taken) }

// line is a record or the trailer.
type line struct {
	Key     string `json:"key,omitempty"`
	Expires int64  `json:"expires,omitempty"` // in Unix milliseconds; 0 means never
	Value   []byte `json:"value,omitempty"`

	Records    *int   `json:"records,omitempty"` // trailer only
	SHA256     string `json:"sha256,omitempty"`  // trailer only: checksum of all preceding lines
	Corruption string `json:"damage,omitempty"`  // trailer only: why records are missing
	Warning    string `json:"warning,omitempty"` // trailer only: see Summary
}

// Summary describes a backup.
type Summary struct {
	Records    int
	Corruption string // describes the corrupt records that were omitted, if any
	Warning    string // why the file is sensitive; empty if it contains no credentials
}

func (s *Summary) add(key proto.Key, value []byte) {
	s.Records++
	if warning := key.Kind.Info().Warning; warning != "" && !encryption.Encrypted(value) {
		s.Warning = warning
	}
}

// errPartial is returned instead of a backup that would look complete.
var errPartial error = &store.RefusedError{
	Reason: "the store is incomplete until klatch store restore completes",
	Cause:  errors.New("no backup was made"),
}

// Write writes a point-in-time backup of s. Corrupt records are omitted and noted in the backup. Write fails while the
// store is being restored, and may return [ErrNodesRunning]. It changes nothing in s but its history.
func Write(ctx context.Context, s store.Store, now time.Time, out io.Writer) (summary Summary, err error) {
	sum := sha256.New()
	buffered := bufio.NewWriterSize(out, 64<<10)
	encoder := json.NewEncoder(io.MultiWriter(sum, buffered))
	h := header{Format: format, Taken: now.UTC(), History: noteBackup(ctx, s, now)}
	if err := encoder.Encode(h); err != nil {
		return summary, err
	}
	skipped, err := bulk.Split(snapshot(ctx, s, func(key proto.Key, value []byte, expires time.Time) error {
		if key == idKey && identity.ID(value).Mark() == identity.Partial {
			return errPartial
		}
		if key.Kind == proto.KindNode {
			return nil
		}
		summary.add(key, value)
		l := line{Key: key.Wire(), Value: value}
		if !expires.IsZero() {
			l.Expires = expires.UnixMilli()
		}
		return encoder.Encode(l)
	}))
	if err != nil {
		return summary, err
	}
	if skipped != nil {
		summary.Corruption = skipped.Error()
	}
	end := line{Records: &summary.Records, Corruption: summary.Corruption, Warning: summary.Warning}
	end.SHA256 = hex.EncodeToString(sum.Sum(nil))
	if err := json.NewEncoder(buffered).Encode(end); err != nil {
		return summary, err
	}
	return summary, buffered.Flush()
}

// Check verifies a backup. It returns an error if the backup is truncated or has been modified.
func Check(in io.Reader) (Summary, error) {
	_, summary, err := read(in, func(bulk.Record) error { return nil })
	return summary, err
}

// read calls visit for each record in a backup. Truncation or modification is reported only at the end.
func read(in io.Reader, visit func(bulk.Record) error) (h header, summary Summary, err error) {
	sum := sha256.New()
	lines := bufio.NewReaderSize(in, 64<<10)
	first, err := lines.ReadBytes('\n')
	if err != nil || json.Unmarshal(first, &h) != nil || h.Format == 0 {
		return h, summary, fmt.Errorf("%w: it has no backup header", ErrMalformed)
	}
	if h.Format != format {
		return h, summary, fmt.Errorf(
			"the backup was made by another release: its format is %d, this release reads %d", h.Format, format)
	}
	sum.Write(first)
	for {
		text, err := lines.ReadBytes('\n')
		var l line
		if err != nil || json.Unmarshal(text, &l) != nil {
			return h, summary, fmt.Errorf("%w: it is truncated or corrupt after %d records",
				ErrMalformed, summary.Records)
		}
		if l.Records != nil {
			if *l.Records != summary.Records || l.SHA256 != hex.EncodeToString(sum.Sum(nil)) {
				return h, summary, fmt.Errorf("%w: its checksum is wrong", ErrMalformed)
			}
			if rest, err := io.ReadAll(io.LimitReader(lines, 64)); err != nil || len(bytes.TrimSpace(rest)) > 0 {
				return h, summary, errors.Join(fmt.Errorf("%w: it has trailing data", ErrMalformed), err)
			}
			summary.Corruption = l.Corruption
			return h, summary, nil
		}
		sum.Write(text)
		key, err := proto.ParseKey(l.Key)
		if err != nil {
			return h, summary, fmt.Errorf("%w: %w", ErrMalformed, err)
		}
		summary.add(key, l.Value)
		r := bulk.Record{Key: key, Value: l.Value}
		if l.Expires != 0 {
			r.Expires = time.UnixMilli(l.Expires)
		}
		if err := visit(r); err != nil {
			return h, summary, err
		}
	}
}

// scan visits the records in s, except those for node bookkeeping. Its results are those of bulk.Split.
func scan(ctx context.Context, s store.Store, visit func(bulk.Record) error) (skipped, err error) {
	return bulk.Split(store.Scan(ctx, s, func(key proto.Key, value []byte, expires time.Time) error {
		if key.Kind == proto.KindNode {
			return nil
		}
		return visit(bulk.Record{Key: key, Value: value, Expires: expires})
	}))
}
