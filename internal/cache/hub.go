package cache

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"klatch/cluster"
	"klatch/internal/purge"
)

// maxLogged limits how often each message of each cache is logged per minute.
const maxLogged = 3

// Hub connects the caches of one node with those of its peers. It is safe for concurrent use.
type Hub struct {
	self    string
	peers   cluster.Peers
	purges  *purge.Register
	logger  *zap.Logger
	build   func() string   // see buildID; only programs with a cache pay for it
	life    context.Context // canceled by Close
	end     context.CancelFunc
	serving sync.Map // *context.CancelFunc by ID, for the requests of peers that wait for a load
	// invalidating is read-locked by each invalidation in flight, so that Close can wait for them.
	invalidating sync.RWMutex

	mu      sync.RWMutex // guards the fields below
	caches  map[string]*core
	ordered []*core // by creation; only appended to
}

// NewHub returns a hub for the node named self.
func NewHub(self string, peers cluster.Peers, purges *purge.Register, logger *zap.Logger) *Hub {
	h := &Hub{self: self, peers: peers, purges: purges, caches: map[string]*core{}}
	h.life, h.end = context.WithCancel(context.Background())
	h.logger = logger.WithOptions(zap.WrapCore(func(core zapcore.Core) zapcore.Core {
		return zapcore.NewSamplerWithOptions(core, time.Minute, maxLogged, 0)
	}))
	h.build = sync.OnceValue(func() string { return buildID(logger) })
	return h
}

// add adds a cache. It returns false if the name is taken.
func (h *Hub) add(name string, c *core) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.caches[name] != nil {
		return false
	}
	h.caches[name] = c
	h.ordered = append(h.ordered, c)
	return true
}

// list returns the caches in order of creation.
func (h *Hub) list() []*core {
	h.mu.RLock()
	defer h.mu.RUnlock()
	return h.ordered
}

func (h *Hub) find(name string) (*core, error) {
	h.mu.RLock()
	defer h.mu.RUnlock()
	if c := h.caches[name]; c != nil {
		return c, nil
	}
	return nil, fmt.Errorf("this node has no cache named %.40q", name)
}

// Register adds the RPC handlers of h to mux.
func (h *Hub) Register(mux *cluster.Mux) {
	cluster.Handle(mux, loadMethod, func(ctx context.Context, req loadRequest) (loadReply, error) {
		c, err := h.find(req.Name)
		if err != nil {
			return loadReply{}, err
		}
		return c.serve(ctx, req)
	})
	cluster.Handle(mux, leaveMethod, func(_ context.Context, id uint64) (struct{}, error) {
		if cancel, ok := h.serving.Load(id); ok {
			(*cancel.(*context.CancelFunc))()
		}
		return struct{}{}, nil
	})
}

// Renew implements purge.Options.Renew. It ignores a space that belongs to no cache.
func (h *Hub) Renew(space string, epoch uint64) {
	for _, c := range h.list() {
		if c.space == space {
			c.renew(epoch)
		}
	}
}

// Close cancels the loads and invalidations in flight. It does not wait for the loads, because a load function may
// ignore its context. It does wait for the invalidations, so that the node still hands them over to its peers.
func (h *Hub) Close() {
	h.end()
	h.invalidating.Lock()
	defer h.invalidating.Unlock()
}

// nodes returns the nodes that can load values, always including this one.
func (h *Hub) nodes() []string {
	nodes := cluster.Ready(h.peers)
	if !slices.Contains(nodes, h.self) {
		nodes = append(nodes, h.self)
	}
	return nodes
}
