package pubsub

import (
	"context"
	"encoding/binary"
	"errors"
	"strconv"
	"time"

	"klatch/module/redis/internal/keyspace"
	"klatch/proto"
)

// Queries travel over the streams and not as RPCs, because channel names may contain session IDs.

// queryTimeout is how long a query waits for a peer. One that takes longer counts as having no subscribers.
const queryTimeout = time.Second

// ErrTooLarge reports that a query, or one node's reply to it, exceeds MaxBytes.
var ErrTooLarge = errors.New("the channel names exceed 2 MiB")

// query collects the replies of the peers. Hub.mu guards its fields.
type query struct {
	counts   map[string]int
	replies  int
	overflow bool
	replied  chan struct{}
}

// Count returns the number of subscribers in the cluster for each of the names that has any.
func (h *Hub) Count(ctx context.Context, space string, kind Kind, names [][]byte) (map[string]int, error) {
	return h.query(ctx, opCount, space, kind, names)
}

// List is like Count, for all names that match a pattern.
func (h *Hub) List(ctx context.Context, space string, kind Kind, pattern []byte) (map[string]int, error) {
	return h.query(ctx, opList, space, kind, [][]byte{pattern})
}

func (h *Hub) query(ctx context.Context, op op, space string, kind Kind, args [][]byte) (map[string]int, error) {
	q := &query{counts: h.tenant(space).count(op, kind, args), replied: make(chan struct{}, 1)}
	peers := h.Peers
	if peers == nil {
		return q.counts, nil
	}
	h.mu.Lock()
	h.lastQuery++
	id := strconv.FormatUint(h.lastQuery, 36)
	if h.queries == nil {
		h.queries = map[string]*query{}
	}
	h.queries[id] = q
	h.mu.Unlock()

	request := encode(op, kind, append([][]byte{[]byte(id), []byte(space)}, args...)...)
	if len(request) <= MaxBytes {
		peers.AwaitStreams(ctx)
		h.await(ctx, q, peers.Broadcast(request))
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.queries, id)
	if q.overflow || len(request) > MaxBytes {
		return nil, ErrTooLarge
	}
	return q.counts, nil
}

// await waits until q has the given number of replies, for at most queryTimeout.
func (h *Hub) await(ctx context.Context, q *query, replies int) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	for got := 0; got < replies; {
		select {
		case <-q.replied:
		case <-ctx.Done():
			return
		}
		h.mu.RLock()
		got = q.replies
		h.mu.RUnlock()
	}
}

// count evaluates a query on this node. t may be nil.
func (t *tenant) count(op op, kind Kind, args [][]byte) map[string]int {
	counts := map[string]int{}
	if t == nil {
		return counts
	}
	ctx, cancel := context.WithTimeout(context.Background(), matchTimeout)
	defer cancel()
	t.mu.RLock()
	defer t.mu.RUnlock()
	for _, arg := range args {
		if op == opList {
			for name, subscribers := range t.subscribers[kind] {
				if keyspace.MatchContext(ctx, arg, []byte(name)) {
					counts[name] = len(subscribers)
				}
			}
		} else if n := len(t.subscribers[kind][string(arg)]); n > 0 {
			counts[string(arg)] = n
		}
	}
	return counts
}

// serve replies to a peer's query about t, which may be nil.
func (h *Hub) serve(t *tenant, from proto.Sender, op op, kind Kind, fields [][]byte) {
	found := [][]byte{fields[0]}
	for name, n := range t.count(op, kind, fields[2:]) {
		found = append(found, []byte(name), binary.AppendUvarint(nil, uint64(n)))
	}
	reply := encode(opReply, kind, found...)
	if len(reply) > MaxBytes {
		reply = encode(opOverflow, kind, fields[0])
	}
	if peers := h.Peers; peers != nil {
		peers.SendTo(from, reply)
	}
}

// collect adds a peer's reply to its query.
func (h *Hub) collect(op op, fields [][]byte) {
	h.mu.Lock()
	defer h.mu.Unlock()
	q := h.queries[string(fields[0])]
	if q == nil {
		return
	}
	for rest := fields[1:]; len(rest) >= 2; rest = rest[2:] {
		n, _ := binary.Uvarint(rest[1])
		q.counts[string(rest[0])] += int(n)
	}
	q.replies++
	q.overflow = q.overflow || op == opOverflow
	select {
	case q.replied <- struct{}{}:
	default:
	}
}
