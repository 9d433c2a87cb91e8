package cluster

import (
	"sync"

	"klatch/proto"
)

const (
	// maxRecent and maxRecentBytes bound the batches retained for repair, several seconds' worth under load. A peer
	// that misses an older batch raises its staleness barrier.
	maxRecent      = 4096
	maxRecentBytes = 4 << 20
)

// ring assigns sequence numbers to this node's batches and retains the latest ones for retransmission.
type ring struct {
	sender proto.Sender

	mu     sync.Mutex // guards the fields below
	last   uint64     // last sequence number assigned
	oldest uint64     // lowest number that may still be retained; newest+1 if empty
	newest uint64     // number of the last batch; skip may have advanced last beyond it
	bytes  int
	slots  [maxRecent]numbered
}

type numbered struct {
	seq     uint64
	message []byte
}

func newRing(sender proto.Sender) *ring { return &ring{sender: sender, oldest: 1} }

// number returns the last sequence number assigned.
func (r *ring) number() uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.last
}

// skip consumes a sequence number for notifications that were not sent. Peers detect the gap, and a repair request
// reports the batch as gone.
func (r *ring) skip() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.last++
}

// pack builds the next batch from the longest prefix of items that fits, and returns the number packed.
func (r *ring) pack(items [][]byte, confirm bool) (message []byte, packed int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.last++
	message, packed = proto.PackBatch(r.sender, r.last, items, confirm, proto.MaxMessageBytes)
	for r.oldest <= r.newest && (r.oldest+maxRecent <= r.last || r.bytes+len(message) > maxRecentBytes) {
		r.evict(r.oldest)
	}
	if r.oldest > r.newest {
		r.oldest = r.last
	}
	r.newest = r.last
	r.slots[r.last%maxRecent] = numbered{r.last, message}
	r.bytes += len(message)
	return message, packed
}

func (r *ring) evict(seq uint64) {
	if slot := &r.slots[seq%maxRecent]; slot.seq == seq {
		r.bytes -= len(slot.message)
		*slot = numbered{}
	}
	r.oldest = seq + 1
}

// collect returns the retained batches in ranges, up to limit bytes but at least one batch. gone lists the requested
// numbers that are not retained. Its cost depends only on the number of retained batches, so ranges may be huge.
func (r *ring) collect(ranges []proto.Range, limit int) (batches [][]byte, gone []proto.Range) {
	r.mu.Lock()
	defer r.mu.Unlock()
	lost := func(first, last uint64) {
		if first > last {
			return
		}
		if n := len(gone); n > 0 && gone[n-1].Last+1 == first {
			gone[n-1].Last = last
			return
		}
		gone = append(gone, proto.Range{First: first, Last: last})
	}
	size := 0
	for _, wanted := range ranges {
		first, last := max(wanted.First, 1), min(wanted.Last, r.last)
		lost(first, min(last, r.oldest-1))
		for seq := max(first, r.oldest); seq <= min(last, r.newest); seq++ {
			slot := &r.slots[seq%maxRecent]
			if slot.seq != seq {
				lost(seq, seq)
				continue
			}
			if size += len(slot.message); size > limit && len(batches) > 0 {
				return batches, gone
			}
			batches = append(batches, slot.message)
		}
		lost(max(first, r.newest+1), last)
	}
	return batches, gone
}
