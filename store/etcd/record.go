package etcd

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"klatch/store"
)

// A stored record starts with its deadline as a 7-byte Unix time in milliseconds, so that etcd can compare it bytewise
// with the current time. A format byte and a checksum follow.
const (
	deadlineBytes = 7
	headerBytes   = deadlineBytes + 1 + 4
	format        = 1

	never = 1<<(8*deadlineBytes) - 1 // the deadline of a record that does not expire
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// deadline returns a record's expiry time in Unix milliseconds, rounded up.
func deadline(now time.Time, ttl time.Duration) int64 {
	if ttl == store.Forever {
		return never
	}
	return now.Add(ttl + time.Millisecond - 1).UnixMilli()
}

func appendTime(dst []byte, milliseconds int64) []byte {
	var b [8]byte
	binary.BigEndian.PutUint64(b[:], uint64(milliseconds))
	return append(dst, b[1:]...)
}

// encode returns the stored form of a value.
func encode(value []byte, deadline int64) []byte {
	stored := append(appendTime(make([]byte, 0, headerBytes+len(value)), deadline), format)
	stored = binary.BigEndian.AppendUint32(stored, checksum(stored, value))
	return append(stored, value...)
}

func checksum(header, value []byte) uint32 {
	return crc32.Update(crc32.Checksum(header, castagnoli), castagnoli, value)
}

// decode parses a stored record. If it is corrupt, the returned value holds the raw bytes.
func decode(kv *mvccpb.KeyValue) (store.Record, error) {
	rec := store.Record{Value: kv.Value, CAS: store.CAS(kv.ModRevision)}
	if len(kv.Value) < headerBytes {
		return rec, fmt.Errorf("%w: it is too short", store.ErrCorrupt)
	}
	header, value := kv.Value[:deadlineBytes+1], kv.Value[headerBytes:]
	if header[deadlineBytes] > format {
		return rec, store.ErrSchema
	}
	if checksum(header, value) != binary.BigEndian.Uint32(kv.Value[deadlineBytes+1:]) {
		return rec, fmt.Errorf("%w: its checksum does not match", store.ErrCorrupt)
	}
	rec.Value = value
	return rec, nil
}

// expires returns the deadline of a record that decode has accepted, or the zero time if it has none.
func expires(kv *mvccpb.KeyValue) time.Time {
	if at := timeOf(kv.Value); at != never {
		return time.UnixMilli(at)
	}
	return time.Time{}
}

// timeOf returns the timestamp that prefixes a stored record or receipt.
func timeOf(value []byte) int64 {
	var b [8]byte
	copy(b[1:], value[:min(len(value), deadlineBytes)])
	return int64(binary.BigEndian.Uint64(b[:]))
}

// threshold returns a value that sorts before all records that are live at now, and after all expired ones.
func threshold(now int64) (t [deadlineBytes + 1]byte) {
	appendTime(t[:0], now+1) // the format is never 0
	return t
}

// live reports whether kv is an unexpired record. Write conditions make the same comparison inside etcd.
func live(kv *mvccpb.KeyValue, now int64) bool {
	t := threshold(now)
	return kv != nil && bytes.Compare(kv.Value, t[:]) > 0
}
