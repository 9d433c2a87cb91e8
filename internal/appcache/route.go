package appcache

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"klatch/cluster"
)

// This file passes each key of a client's request to the node that owns the key.

const (
	// ackTimeout is how long an owner has to reply, or to report that it waits for something.
	ackTimeout = time.Second
	// routeTimeout bounds a whole get or fill. It is below the three seconds after which a client tries another node.
	routeTimeout = 2500 * time.Millisecond
	// maxHops limits how often former owners pass a call on, since they can disagree about the new one.
	maxHops = 3
)

var (
	getMethod   = cluster.Method[getCall, []Item]{Name: "appcache.get", AckTimeout: ackTimeout}
	fillMethod  = cluster.Method[fillCall, []outcome]{Name: "appcache.fill", AckTimeout: ackTimeout}
	writeMethod = cluster.Method[writeCall, []written]{Name: "appcache.write", AckTimeout: ackTimeout}
)

// Each call has a valid request, whose position the calling node has verified.
type (
	getCall struct {
		Tenant     string
		Request    GetRequest
		Hops       int
		FailedOver bool // the owner has not replied

		interrupted <-chan struct{} // ends the wait for a load
	}
	fillCall struct {
		Tenant  string
		Request FillRequest
		Hops    int
		Cause   uint8 // not zero if a node of release 0.3 offers the value of a put
	}
	writeCall struct {
		Tenant      string
		Request     PutRequest
		Hops        int
		ClientKeeps bool // the stored values
	}
)

// call is a getCall, a fillCall or a writeCall.
type call[C any] interface {
	keys() []string
	hops() int // how many nodes have sent the call
	// part returns the call for some of the keys, to be sent on.
	part(indexes []int) C
}

func (c getCall) keys() []string   { return c.Request.Keys }
func (c fillCall) keys() []string  { return c.Request.keys() }
func (c writeCall) keys() []string { return c.Request.keys() }

func (c getCall) hops() int   { return c.Hops }
func (c fillCall) hops() int  { return c.Hops }
func (c writeCall) hops() int { return c.Hops }

func (c getCall) part(indexes []int) getCall {
	c.Request.Keys = pick(c.Request.Keys, indexes)
	c.Hops++
	return c
}

func (c fillCall) part(indexes []int) fillCall {
	c.Request.Items = pick(c.Request.Items, indexes)
	c.Hops++
	return c
}

func (c writeCall) part(indexes []int) writeCall {
	c.Request.Items = pick(c.Request.Items, indexes)
	c.Hops++
	return c
}

// operation routes one kind of call, which has a result of type R for each key.
type operation[C call[C], R any] struct {
	service *Service
	method  cluster.Method[C, []R]
	local   func(context.Context, C) ([]R, error) // runs the call on this node's entries
}

// Register adds the RPC handlers of s to mux.
func (s *Service) Register(mux *cluster.Mux) {
	cluster.Handle(mux, getMethod, s.gets.serve)
	cluster.Handle(mux, fillMethod, s.fills.serve)
	cluster.Handle(mux, writeMethod, s.writes.serve)
	cluster.Handle(mux, pullMethod, s.servePull)
	cluster.Handle(mux, adoptMethod, s.serveAdopt)
	cluster.Handle(mux, leftMethod, s.serveLeft)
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
	items := slices.Repeat([]Item{unknown}, len(req.Keys)) // for the keys that no owner replies for
	if continues {
		s.gets.sendOrFailOver(ctx, getCall{Tenant: tenant, Request: req}, items)
	}
	s.names.of(tenant, req.Name).countReads(items)
	return items, nil
}

// Fill passes the results of loads to the owners of their keys. An owner drops a value that has been invalidated. Fill
// returns the keys for which the owners have other values.
func (s *Service) Fill(ctx context.Context, tenant string, req FillRequest) (conflicts []string, _ error) {
	if err := req.validate(); err != nil {
		return nil, err
	}
	continues, err := s.continues(ctx, tenant, req.Position)
	if err != nil {
		return nil, fmt.Errorf("fill: %w", err)
	}
	outcomes := make([]outcome, len(req.Items))
	if continues && req.Since != nil {
		ctx, cancel := context.WithTimeout(ctx, routeTimeout)
		defer cancel()
		s.fills.sendOrFailOver(ctx, fillCall{Tenant: tenant, Request: req}, outcomes)
	}
	conflicts = []string{}
	for i, item := range req.Items {
		if outcomes[i] == conflicting {
			conflicts = append(conflicts, item.Key)
		}
	}
	return conflicts, nil
}

// assignment has, for some nodes, the indexes of their keys in a call.
type assignment map[string][]int

// assign gives each key to its owner among nodes.
func assign(nodes, keys []string) assignment {
	byOwner := assignment{}
	for i, key := range keys {
		owner := cluster.Owner(nodes, key)
		byOwner[owner] = append(byOwner[owner], i)
	}
	return byOwner
}

// sendOrFailOver sends each key of c to its owner. If that fails, the key goes to its next owner, until ctx is done.
func (op operation[C, R]) sendOrFailOver(ctx context.Context, c C, results []R) {
	if op.service.awaitPeers(ctx) != nil {
		return
	}
	nodes, keys := op.service.owners(), c.keys()
	for byOwner := assign(nodes, keys); len(byOwner) > 0 && ctx.Err() == nil; {
		failed, _ := op.send(ctx, c, byOwner, results)
		nodes = slices.DeleteFunc(nodes, func(node string) bool { return failed[node] != nil })
		if len(nodes) == 0 {
			return
		}
		if get, ok := any(&c).(*getCall); ok {
			get.FailedOver = true
		}
		byOwner = assignment{}
		for _, indexes := range failed {
			for _, i := range indexes {
				owner := cluster.Owner(nodes, keys[i])
				byOwner[owner] = append(byOwner[owner], i)
			}
		}
	}
}

// send sends the parts of c to their nodes, concurrently, and puts the reply for each key into results. It returns the
// parts that have failed.
func (op operation[C, R]) send(ctx context.Context, c C, parts assignment, results []R) (assignment, error) {
	return scatter(parts, results, func(node string, indexes []int) ([]R, error) {
		if node == op.service.opts.Self.Node {
			return op.serve(ctx, c.part(indexes)) // saves encoding the values
		}
		return cluster.Call(ctx, op.service.opts.Peers, node, op.method, c.part(indexes))
	})
}

// serve runs a call that has reached this node. Its sender may not know yet that some keys have moved to other nodes,
// so serve passes those on.
func (op operation[C, R]) serve(ctx context.Context, c C) ([]R, error) {
	s := op.service
	period, parts := s.moves.enter(s, c.keys())
	defer period.calls.Done()
	if get, ok := any(&c).(*getCall); ok {
		get.interrupted = period.ended
	}
	if parts == nil || c.hops() > maxHops {
		return op.local(ctx, c)
	}
	if err := cluster.Detach(ctx); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, writeTimeout+ackTimeout)
	defer cancel()
	results := make([]R, len(c.keys()))
	_, err := scatter(parts, results, func(node string, indexes []int) ([]R, error) {
		if node == s.opts.Self.Node {
			return op.local(ctx, c.part(indexes))
		}
		return cluster.Call(ctx, s.opts.Peers, node, op.method, c.part(indexes))
	})
	return results, err
}

// scatter calls send for each part, concurrently, and puts the reply for each key into results. It returns the parts
// that have failed.
func scatter[R any](parts assignment, results []R, send func(string, []int) ([]R, error)) (failed assignment, _ error) {
	var (
		sending sync.WaitGroup
		mu      sync.Mutex // guards failed and errs
		errs    []error
	)
	failed = assignment{}
	for node, indexes := range parts {
		sendPart := func() {
			replies, err := send(node, indexes)
			if err == nil && len(replies) == len(indexes) {
				for i, reply := range replies {
					results[indexes[i]] = reply
				}
				return
			}
			if err == nil {
				err = fmt.Errorf("%s has replied for %d of %d keys", node, len(replies), len(indexes))
			}
			mu.Lock()
			defer mu.Unlock()
			failed[node] = indexes
			errs = append(errs, err)
		}
		if len(parts) == 1 {
			sendPart()
		} else {
			sending.Go(sendPart)
		}
	}
	sending.Wait()
	return failed, errors.Join(errs...)
}

func pick[T any](all []T, indexes []int) []T {
	picked := make([]T, len(indexes))
	for i, index := range indexes {
		picked[i] = all[index]
	}
	return picked
}
