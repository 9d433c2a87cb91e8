package cluster

import (
	"sync"

	"klatch/proto"
)

const (
	// maxRecent and maxRecentBytes limit the batches that are kept for repair. Under load, these are the batches of several
	// seconds. If a peer misses an older batch, the peer raises its fence.
	maxRecent      = 4096
	maxRecentBytes = 4 << 20
)

// ring gives each batch of this node its number. It keeps the latest batches, so that peers can request them again.
type ring struct {
	sender proto.Sender

	mu     sync.Mutex // guards all below
	last   uint64     // the last number that was used
	oldest uint64     // the lowest number whose batch may still be kept; newest+1 if no batch is kept
	newest uint64     // the number of the last batch; skip may have used later numbers
	bytes  int
	slots  [maxRecent]numbered
}

type numbered struct {
	seq     uint64
	message []byte
}

func newRing(sender proto.Sender) *ring { return &ring{sender: sender, oldest: 1} }

// number returns the last number that was used.
func (r *ring) number() uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.last
}

// skip uses a number without a batch, for news that was not sent. Peers notice the gap. If a peer asks for this number, the
// answer is that the batch is gone.
func (r *ring) skip() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.last++
}

// pack makes the next batch. It takes items from the start of the list, as many as fit, and returns how many it took.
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

// collect returns the batches in the ranges that the ring still has. It stops at limit bytes, but returns at least one
// batch. gone lists the numbers in the ranges whose batch the ring does not have. The ranges may be huge, because the work
// depends only on the number of kept batches.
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
