package appcache

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"klatch/cluster"
)

// This file passes each key of a client's request to the node that owns the key.

const (
	// ackTimeout is how long an owner has to reply, or to report that it waits for a load.
	ackTimeout = time.Second
	// routeTimeout bounds a whole get or fill. It is below the three seconds after which a client tries another node.
	routeTimeout = 2500 * time.Millisecond
)

var (
	getMethod  = cluster.Method[getCall, []Item]{Name: "appcache.get", AckTimeout: ackTimeout}
	fillMethod = cluster.Method[fillCall, []outcome]{Name: "appcache.fill", AckTimeout: ackTimeout}
)

// getCall and fillCall have a valid request, whose position the calling node has verified.
type (
	getCall struct {
		Tenant  string
		Request GetRequest
	}
	fillCall struct {
		Tenant  string
		Request FillRequest
		Cause   cause
	}
)

// cause is why a value is offered to its owner.
type cause uint8

const (
	afterLoad     cause = iota // a fill
	afterMiss                  // a put with PutRequest.AfterMiss
	afterConflict              // the same put again, after it has invalidated the owner's different value
	afterPurge                 // any other put, which has invalidated the key
)

// outcome is what an owner has done with a value.
type outcome uint8

const (
	dropped     outcome = iota
	accepted            // the client may keep the value
	conflicting         // the caller must replace the owner's different value; only for afterMiss
)

// Register adds the RPC handlers of s to mux.
func (s *Service) Register(mux *cluster.Mux) {
	cluster.Handle(mux, getMethod, s.owner.get)
	cluster.Handle(mux, fillMethod, s.owner.fill)
}

// Get returns an item for each key, in order.
func (s *Service) Get(ctx context.Context, tenant string, req GetRequest) ([]Item, error) {
	if err := req.validate(); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, routeTimeout)
	defer cancel()
	continues, err := s.continues(ctx, tenant, req.Position)
	if err != nil {
		return nil, fmt.Errorf("get: %w", err)
	}
	items := slices.Repeat([]Item{{Status: Load}}, len(req.Keys)) // for the keys that no owner replies for
	if continues {
		route(ctx, s.owners(), req.Keys, items, func(owner string, indexes []int) ([]Item, error) {
			part := req
			part.Keys = pick(req.Keys, indexes)
			return call(ctx, s, owner, getMethod, s.owner.get, getCall{tenant, part})
		})
	}
	s.names.of(tenant, req.Name).countReads(items)
	return items, nil
}

// Fill passes the results of loads to the owners of their keys. An owner drops a value that has been invalidated.
func (s *Service) Fill(ctx context.Context, tenant string, req FillRequest) error {
	if err := req.validate(); err != nil {
		return err
	}
	continues, err := s.continues(ctx, tenant, req.Position)
	if err != nil {
		return fmt.Errorf("fill: %w", err)
	}
	if continues {
		s.offer(ctx, tenant, req, afterLoad)
	}
	return nil
}

// offer passes values to their owners, and returns an outcome for each.
func (s *Service) offer(ctx context.Context, tenant string, req FillRequest, why cause) []outcome {
	outcomes := make([]outcome, len(req.Items))
	if req.Since == nil {
		return outcomes
	}
	ctx, cancel := context.WithTimeout(ctx, routeTimeout)
	defer cancel()
	route(ctx, s.owners(), req.keys(), outcomes, func(owner string, indexes []int) ([]outcome, error) {
		part := req
		part.Items = pick(req.Items, indexes)
		return call(ctx, s, owner, fillMethod, s.owner.fill, fillCall{tenant, part, why})
	})
	return outcomes
}

// owners returns the nodes that can own keys, always including this one. A Go program's node without the HTTP API owns
// none.
func (s *Service) owners() []string {
	names := []string{s.opts.Self.Node}
	for _, m := range s.members() {
		if m.Serves() && m.Meta.HTTP != "" && m.Name != s.opts.Self.Node {
			names = append(names, m.Name)
		}
	}
	return names
}

// route calls send once for each node that owns any of the keys, concurrently, with the indexes of those keys. It puts
// the reply for each key into results. If send fails, the keys go to their next owners, until ctx is done.
func route[R any](ctx context.Context, nodes, keys []string, results []R, send func(string, []int) ([]R, error)) {
	var dispatch func(nodes []string, indexes []int)
	dispatch = func(nodes []string, indexes []int) {
		byOwner := map[string][]int{}
		for _, i := range indexes {
			owner := cluster.Owner(nodes, keys[i])
			byOwner[owner] = append(byOwner[owner], i)
		}
		var sending sync.WaitGroup
		for owner, own := range byOwner {
			sending.Go(func() {
				if replies, err := send(owner, own); err == nil && len(replies) == len(own) {
					for i, reply := range replies {
						results[own[i]] = reply
					}
				} else if len(nodes) > 1 && ctx.Err() == nil {
					dispatch(slices.DeleteFunc(slices.Clone(nodes), func(n string) bool { return n == owner }), own)
				}
			})
		}
		sending.Wait()
	}
	dispatch(nodes, indexesOf(keys))
}

// call calls a method on a node. If that is this node, it calls the handler directly, which saves encoding the values.
func call[Req, Resp any](
	ctx context.Context, s *Service, node string,
	method cluster.Method[Req, Resp], handler func(context.Context, Req) (Resp, error), req Req,
) (Resp, error) {
	if node == s.opts.Self.Node {
		return handler(ctx, req)
	}
	return cluster.Call(ctx, s.opts.Peers, node, method, req)
}

func pick[T any](all []T, indexes []int) []T {
	picked := make([]T, len(indexes))
	for i, index := range indexes {
		picked[i] = all[index]
	}
	return picked
}

func indexesOf[T any](all []T) []int {
	indexes := make([]int, len(all))
	for i := range indexes {
		indexes[i] = i
	}
	return indexes
}
