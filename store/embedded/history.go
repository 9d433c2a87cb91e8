package embedded

import (
	"fmt"
	"hash/crc32"
	"hash/maphash"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/server/v3/storage/mvcc"
	pb "google.golang.org/protobuf/proto"
)

// revisionBytes is the key length in etcd's revision bucket: main, '_', sub. A tombstone appends 't'.
const revisionBytes = 8 + 1 + 8

// history replays etcd's revision bucket. bbolt has no checksums, and a record's checksum covers neither its key nor
// its revision, so a flipped bit can hide a record or resurrect its previous version.
type history struct {
	compacted int64 // revisions up to this one may be missing
	revision  int64 // the latest revision added
	// broken is the first contradiction between revisions. etcd can load such data, but would serve wrong records.
	broken error

	seed maphash.Seed
	live map[uint64]liveRecord // by key hash
}

type liveRecord struct {
	version  int64
	checksum uint32
}

func newHistory(compacted int64) *history {
	return &history{
		compacted: compacted, revision: max(compacted, 1), seed: maphash.MakeSeed(), live: map[uint64]liveRecord{},
	}
}

// add processes the next bucket entry. It returns an error if etcd would fail to load the entry.
func (h *history) add(key, value []byte) error {
	tombstone := len(key) == revisionBytes+1 && key[revisionBytes] == 't'
	if len(key) != revisionBytes && !tombstone || key[8] != '_' || key[0] > 0x7f || key[9] > 0x7f {
		return fmt.Errorf("invalid revision %x", key)
	}
	revision := mvcc.BytesToRev(key).Main
	var record mvccpb.KeyValue
	if err := pb.Unmarshal(value, &record); err != nil {
		return fmt.Errorf("revision %d: %w", revision, err)
	}
	id := maphash.Bytes(h.seed, record.Key)
	previous, exists := h.live[id]
	follows := tombstone && exists ||
		!tombstone && record.ModRevision == revision && record.Version == previous.version+1
	if revision > h.compacted && (!follows || revision > h.revision+1) && h.broken == nil {
		h.broken = fmt.Errorf("revision %d contradicts the revisions before it", revision)
	}
	h.revision = max(h.revision, revision)
	if tombstone {
		delete(h.live, id)
	} else if len(value) > 0 { // a recovery marks its revision with an empty entry
		h.live[id] = liveRecord{record.Version, crc32.Update(crc32.ChecksumIEEE(key), crc32.IEEETable, value)}
	}
	return nil
}

// digest returns a checksum of the live records. It does not depend on how far a member has compacted.
func (h *history) digest() (sum uint64) {
	for _, record := range h.live {
		sum += uint64(record.checksum)
	}
	return sum
}
