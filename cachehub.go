package klatch

import (
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/vmihailenco/msgpack/v5"

	"klatch/internal/inquire"
	"klatch/internal/node"
	"klatch/internal/sys/task"
)

// The caches of two nodes talk like this: a node asks another one for values (methodCacheLoad). If that node has all of them in memory,
// it answers with them. Otherwise its answer is empty, and it sends the values as soon as it has loaded them (methodCacheGive).
const (
	methodCacheLoad = "cache/load"
	methodCacheGive = "cache/give"

	// maxCacheAnswer is the largest size of the values in one answer, in bytes. Each node loads larger ones itself.
	maxCacheAnswer = 200 << 10
	// cachePatience is how long a node waits for the answer of another one before it is the turn of the next. A value that is loaded
	// twice costs the database more than such a wait.
	cachePatience = 3 * time.Second
	// askCacheAgain is how often a node asks again while the other one is loading. So it notices if the other one has crashed.
	askCacheAgain = time.Second
)

type cacheQuestion struct {
	Name   string // of the cache
	Format string // see Cache.format
	Keys   [][]byte
	MaxAge time.Duration // see cacheWant
	Number uint64        // methodCacheGive must send it with the values
}

// cacheAnswer is the answer for one key.
type cacheAnswer struct {
	Kind  byte
	Epoch uint64        // see cached
	Age   time.Duration // of the value
	Value []byte
}

const (
	cacheNothing = 0 // the node cannot say
	cacheAbsent  = 1 // there is no value for the key
	cacheValue   = 2
)

// cacheHub lets the caches of this node talk to the caches of other nodes.
type cacheHub struct {
	node   *node.Node
	peers  inquire.Peers
	client *inquire.Client
	life   context.Context // ends when the node closes
	end    context.CancelFunc
	giving task.Group

	mu     sync.RWMutex // guards caches
	caches map[string]sharedCache
}

// sharedCache is a [Cache] of any type.
type sharedCache interface {
	answer(ctx context.Context, question cacheQuestion, load bool) []cacheAnswer
	renew(epoch uint64)
}

// cacheHub returns the hub of this node.
func (n *Node) cacheHub() *cacheHub {
	n.cachesOnce.Do(func() {
		life, end := context.WithCancel(context.Background())
		peers := n.node.Peers()
		n.caches = &cacheHub{
			node: n.node, peers: peers, client: inquire.New(peers, cachePatience, time.Now), life: life, end: end, caches: map[string]sharedCache{},
		}
		n.node.UseCaches(n.caches)
	})
	return n.caches
}

func (h *cacheHub) add(name string, c sharedCache) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.caches[name] != nil {
		panic(fmt.Sprintf("klatch: this node already has a cache with the name %q", name))
	}
	h.caches[name] = c
}

func (h *cacheHub) named(name string) sharedCache {
	h.mu.RLock()
	defer h.mu.RUnlock()
	return h.caches[name]
}

func (h *cacheHub) self() string { return h.node.Name() }

// nodes returns the nodes that can load values. This node is always one of them.
func (h *cacheHub) nodes() []string {
	nodes := h.peers.Ready()
	if !slices.Contains(nodes, h.self()) {
		nodes = append(nodes, h.self())
	}
	return nodes
}

// ask asks another node for values. asOf is when it sent the last question: the ages in the answers count from then on.
func (h *cacheHub) ask(ctx context.Context, node string, question cacheQuestion) (answers []cacheAnswer, asOf time.Time, err error) {
	number, delivered := h.client.Expect()
	defer h.client.End(number)
	question.Number = number
	body := pack(question)
	again := time.NewTicker(askCacheAgain)
	defer again.Stop()
	for {
		asOf = time.Now()
		reply, err := h.client.Ask(ctx, node, methodCacheLoad, body)
		if err != nil {
			return nil, asOf, err
		}
		if len(reply) == 0 {
			select {
			case reply = <-delivered:
			case <-again.C:
				continue
			case <-ctx.Done():
				return nil, asOf, ctx.Err()
			}
		}
		return answers, asOf, unpack(reply, &answers)
	}
}

// Answer implements node.Caches.
func (h *cacheHub) Answer(from, method string, body []byte) ([]byte, error) {
	if method == methodCacheGive {
		number, n := binary.Uvarint(body)
		if n <= 0 {
			return nil, fmt.Errorf("%s: malformed", method)
		}
		h.client.Deliver(number, body[n:])
		return nil, nil
	}
	var question cacheQuestion
	if err := unpack(body, &question); err != nil {
		return nil, fmt.Errorf("%s: %w", method, err)
	}
	c := h.named(question.Name)
	if c == nil {
		return nil, fmt.Errorf("this node has no cache with the name %.40q", question.Name)
	}
	if answers := c.answer(h.life, question, false); answers != nil {
		return pack(answers), nil
	}
	h.giving.Go(func() {
		ctx, cancel := context.WithTimeout(h.life, maxCacheLoad)
		defer cancel()
		answers := c.answer(ctx, question, true)
		// If this message is lost, the other node asks again.
		_, _ = h.client.Send(ctx, from, methodCacheGive, append(binary.AppendUvarint(nil, question.Number), pack(answers)...))
	})
	return nil, nil
}

// Renew implements node.Caches.
func (h *cacheHub) Renew(space string, epoch uint64) {
	if name, ok := strings.CutPrefix(space, cacheSpace); ok {
		if c := h.named(name); c != nil {
			c.renew(epoch)
		}
	}
}

// Close implements node.Caches.
func (h *cacheHub) Close() {
	h.end()
	h.giving.Close()
}

// pack returns the msgpack form of a value that always has one.
func pack(value any) []byte {
	packed, _ := msgpack.Marshal(value)
	return packed
}

func unpack(packed []byte, value any) error { return msgpack.Unmarshal(packed, value) }
