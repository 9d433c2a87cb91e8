package cluster

import (
	"sort"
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

	mu      sync.Mutex // guards the fields below
	last    uint64     // last sequence number assigned
	batches []numbered // oldest first; skipped numbers have no entry
	bytes   int        // total size of batches
}

type numbered struct {
	seq     uint64
	message []byte
}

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
	r.bytes += len(message)
	for len(r.batches) > 0 && (r.batches[0].seq+maxRecent <= r.last || r.bytes > maxRecentBytes) {
		r.bytes -= len(r.batches[0].message)
		r.batches[0] = numbered{} // release the message
		r.batches = r.batches[1:]
	}
	r.batches = append(r.batches, numbered{r.last, message})
	return message, packed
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
		next, last := max(wanted.First, 1), min(wanted.Last, r.last)
		i := sort.Search(len(r.batches), func(i int) bool { return r.batches[i].seq >= next })
		for _, batch := range r.batches[i:] {
			if batch.seq > last {
				break
			}
			lost(next, batch.seq-1)
			size += len(batch.message)
			if size > limit && len(batches) > 0 {
				return batches, gone
			}
			batches = append(batches, batch.message)
			next = batch.seq + 1
		}
		lost(next, last)
	}
	return batches, gone
}
