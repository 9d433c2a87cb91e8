package cache

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"klatch/cluster"
	"klatch/internal/cache/purge"
)

// loadMethod fetches values from the owner of their keys. It is a long call if the owner has to load any. The timeout
// is generous because a duplicate load costs more than waiting.
var loadMethod = cluster.Method[loadRequest, loadReply]{
	Name: "cache.load", Idempotent: true, AckTimeout: 3 * time.Second,
}

// maxReplyBytes limits the total size of the values in a reply. The caller loads the rest itself.
const maxReplyBytes = 200 << 10

type loadRequest struct {
	Name   string // cache name
	Format string // see Cache.format
	Keys   [][]byte
	MaxAge time.Duration // see want
}

type loadReply struct {
	Values []peerValue   // in key order; empty if none can be supplied
	Took   time.Duration // from request arrival until the ages were measured
}

// peerValue is the reply for one key.
type peerValue struct {
	Kind  valueKind
	Epoch uint64 // see entry
	Age   time.Duration
	Data  []byte
}

type valueKind uint8

const (
	kindUnknown valueKind = iota // the caller must load the value itself
	kindAbsent                   // the key does not exist
	kindPresent
)

// Hub connects the caches of one node with those of its peers. It is safe for concurrent use.
type Hub struct {
	self   string
	peers  cluster.Peers
	purges *purge.Register
	life   context.Context // canceled by Close
	end    context.CancelFunc
	caches sync.Map // anyCache by Cache.space
}

// anyCache is a [Cache] of any type.
type anyCache interface {
	serve(context.Context, loadRequest) (loadReply, error)
	renew(epoch uint64)
}

// NewHub returns a hub for the node named self.
func NewHub(self string, peers cluster.Peers, purges *purge.Register) *Hub {
	life, end := context.WithCancel(context.Background())
	return &Hub{self: self, peers: peers, purges: purges, life: life, end: end}
}

// Register adds the RPC handler of h to mux.
func (h *Hub) Register(mux *cluster.Mux) {
	cluster.Handle(mux, loadMethod, func(ctx context.Context, req loadRequest) (loadReply, error) {
		c, ok := h.caches.Load(spacePrefix + req.Name)
		if !ok {
			return loadReply{}, fmt.Errorf("this node has no cache named %.40q", req.Name)
		}
		return c.(anyCache).serve(ctx, req)
	})
}

// Renew implements purge.Options.Renew. It ignores a space that belongs to no cache.
func (h *Hub) Renew(space string, epoch uint64) {
	if c, ok := h.caches.Load(space); ok {
		c.(anyCache).renew(epoch)
	}
}

// Close cancels the loads in flight. It does not wait for them, because a load function may ignore its context.
func (h *Hub) Close() { h.end() }

// nodes returns the nodes that can load values, always including this one.
func (h *Hub) nodes() []string {
	nodes := cluster.Ready(h.peers)
	if !slices.Contains(nodes, h.self) {
		nodes = append(nodes, h.self)
	}
	return nodes
}
