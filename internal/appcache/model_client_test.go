package appcache

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"
)

// process is an application's process, which follows the client specification and serves one request at a time.
type process struct {
	*history
	name   string
	cache  Name
	random *rand.Rand
	node   *testNode // the last one that it has called

	position    Position
	generations map[string]uint64
	kept        map[string]keptValue
	lastRead    map[string]string // by key
	values      int               // how many it has made

	fills map[string]chan fillResult // those in the background, by key

	began   time.Time // of the current request
	checked bool
	since   uint64

	hasRepeated bool // the last write has had more than one attempt
}

// fillResult is the reply to a fill.
type fillResult struct{ conflicts []string }

type keptValue struct {
	text  string
	epoch uint64
}

var errNotCarried = errors.New("no check is carried")

// attempt calls a node, and gives up after five seconds. The node may still run the call after that.
func attempt[T any](p *process, f func(context.Context, *Service) (T, error)) (result T, err error) {
	var zero T
	nodes := p.cluster.serving()
	if len(nodes) == 0 {
		return zero, errors.New("no node is running")
	}
	if !p.sticky || !slices.Contains(nodes, p.node) {
		p.node = nodes[p.random.IntN(len(nodes))]
	}
	node, done := p.node, make(chan struct{})
	var reply T
	var failure error
	p.attempts.Go(func() {
		defer close(done)
		p.cluster.wait()
		node.awaitResume()
		reply, failure = f(p.t.Context(), node.Service)
		node.awaitResume()
		if !slices.Contains(p.cluster.running(), node) {
			reply, failure = zero, errors.New("the node has stopped")
		}
	})
	select {
	case <-done:
		if failure != nil && !errors.Is(failure, errNotCarried) {
			p.node = nil
		}
		return reply, failure
	case <-time.After(5 * time.Second):
		p.node = nil
		return zero, context.DeadlineExceeded
	}
}

func (p *process) check() bool {
	req := CheckRequest{Position: p.position, Application: products.Application}
	reply, err := attempt(p, func(ctx context.Context, s *Service) (CheckReply, error) {
		return s.Check(ctx, tenant, req)
	})
	if err != nil {
		return false
	}
	p.apply(reply)
	return true
}

// apply applies the reply to a check, which covers the current request.
func (p *process) apply(reply CheckReply) {
	if reply.Reset {
		clear(p.generations)
		clear(p.kept)
		p.since = 0
	}
	if reply.Everything {
		p.generations[products.Scope()] = reply.Epoch
	}
	for scope, generation := range reply.Purged {
		p.generations[scope] = max(p.generations[scope], generation)
	}
	p.position = reply.Position
	if !p.checked {
		p.checked = true
		p.since = reply.Epoch
	}
}

func (p *process) canCarry() bool { return p.position.Source != "" }

// readSession makes a call that may carry the request's check.
func (p *process) readSession() {
	from := p.position
	reply, _ := attempt(p, func(_ context.Context, s *Service) (*CheckReply, error) {
		if reply, ok := s.CarriedCheck(tenant, from); ok {
			return &reply, nil
		}
		return nil, errNotCarried
	})
	if reply != nil && p.canCarry() {
		p.apply(*reply)
	}
}

// getWithCheck sends a get that carries the request's first check. It returns nil if it could not.
func (p *process) getWithCheck(req GetRequest) []Item {
	type reply struct {
		check CheckReply
		items []Item
	}
	got, err := attempt(p, func(ctx context.Context, s *Service) (_ reply, err error) {
		check, ok, err := s.AwaitCarriedCheck(ctx, tenant, req.Position)
		if !ok {
			return reply{}, cmp.Or(err, errNotCarried)
		}
		req.Position = check.Position
		if req.Since != nil {
			req.Since = &check.Epoch
		}
		items, err := s.Get(ctx, tenant, req)
		return reply{check, items}, err
	})
	if err == nil {
		p.apply(got.check)
	}
	return got.items
}

// awaitFill waits for the process's fill of a key, if one is in flight.
func (p *process) awaitFill(key string) {
	if done := p.fills[key]; done != nil {
		if len((<-done).conflicts) > 0 {
			delete(p.kept, key)
		}
		delete(p.fills, key)
	}
}

func (p *process) header() Header { return Header{p.cache, p.position, new(p.since)} }

func (p *process) isValid(key string, epoch uint64) bool {
	return !slices.ContainsFunc([]string{products.Scope(), key, tagOf(key)}, func(scope string) bool {
		return p.generations[scope] > epoch
	})
}

func tagOf(key string) string { return products.TagScope(key) }

// newValue returns a unique value. That of a counter leaves room for its increments.
func (p *process) newValue(key string) string {
	p.values++
	if p.isCounter(key) {
		return strconv.FormatInt(p.counters.Add(1)*counterStep, 10)
	}
	return fmt.Sprint(p.name, "-", p.values)
}

// get reads a key. After a miss, keepable says whether the result of a load may be kept.
func (p *process) get(key string, lease bool) (hit, keepable bool) {
	read := event{op: "get", key: key, began: p.began, start: time.Now()}
	request := func() GetRequest {
		req := GetRequest{Header: p.header(), Keys: []string{key}, Version: 2}
		if !lease {
			req.Since = nil
		}
		return req
	}
	var items []Item
	if _, isKept := p.kept[key]; !isKept && !p.checked && p.canCarry() {
		p.awaitFill(key)
		items = p.getWithCheck(request())
	}
	if !p.checked && !p.check() {
		return false, false
	}
	if kept, ok := p.kept[key]; ok && p.isValid(key, kept.epoch) {
		read.status, read.value = "local", kept.text
		p.record(read)
		return true, false
	}
	if items == nil {
		p.awaitFill(key)
		var err error
		req := request()
		items, err = attempt(p, func(ctx context.Context, s *Service) ([]Item, error) {
			return s.Get(ctx, tenant, req)
		})
		if err != nil {
			return false, false
		}
	}
	item := items[0]
	read.status = Missing
	if item.Status == Hit {
		read.status, read.value = "hit", textOf(item)
		p.lastRead[key] = read.value
		if !item.Private {
			p.kept[key] = keptValue{read.value, *item.Epoch}
		}
	}
	p.record(read)
	return item.Status == Hit, !item.Private
}

// load reads a key with a load function.
func (p *process) load(key string) {
	hit, keepable := p.get(key, p.random.IntN(2) == 0)
	if hit || !p.checked {
		return
	}
	load := event{op: "load", key: key, value: p.newValue(key), status: Stored, began: p.began, start: time.Now()}
	p.record(load)
	p.work()
	if !keepable {
		return
	}
	p.kept[key] = keptValue{load.value, p.since}
	req := FillRequest{p.header(), []Fill{itemOf(key, load.value, tagOf(key))}}
	p.awaitFill(key)
	node, delay, done := p.node, p.duration(), make(chan fillResult, 1)
	if node == nil {
		return
	}
	p.fills[key] = done
	p.attempts.Go(func() {
		time.Sleep(delay)
		p.cluster.wait()
		node.awaitResume()
		conflicts, _ := node.Fill(p.t.Context(), tenant, req)
		done <- fillResult{conflicts}
	})
}

// work takes the time of a load, which is mostly short.
func (p *process) work() { time.Sleep(p.duration()) }

func (p *process) duration() time.Duration {
	return time.Duration(p.random.IntN(20)*p.random.IntN(20)) * time.Millisecond
}

// write runs a write. loaded is when its value was read from the database, or zero.
func (p *process) write(op Op, key, value string, loaded time.Time) {
	w := event{op: op, key: key, value: value, began: p.began, loaded: loaded, start: time.Now()}
	p.awaitFill(key)
	delete(p.kept, key)
	result := p.send(op, key, value)
	w.status, w.repeated = result.Status, p.isLossy && p.hasRepeated
	if result.Integer != nil {
		w.value = strconv.FormatInt(*result.Integer, 10)
	}
	p.record(w)
}

// send sends a write until it has a result, for at most a client's timeout and the time for a restart.
func (p *process) send(op Op, key, value string) PutResult {
	req := putOf(p.header(), op, itemOf(key, value, tagOf(key)))
	p.hasRepeated = false
	for began := time.Now(); time.Since(began) < 20*time.Second; {
		sent := req
		put := func(ctx context.Context, s *Service) (PutReply, error) { return s.Put(ctx, tenant, sent) }
		if p.random.IntN(10) == 0 {
			p.abandon(put)
			p.hasRepeated = true // the two attempts can meet different lineages
		}
		reply, err := attempt(p, put)
		switch {
		case errors.Is(err, ErrNotReplicated):
			return PutResult{}
		case err != nil:
			p.hasRepeated = true
			time.Sleep(50 * time.Millisecond)
		case reply.Items[0].Status != Stale:
			return reply.Items[0]
		case p.check():
			req.Position = p.position
			req.Since = new(min(*req.Since, p.since))
		}
	}
	return PutResult{}
}

// abandon leaves an attempt in the socket of a node, which runs it much later.
func (p *process) abandon(put func(context.Context, *Service) (PutReply, error)) {
	delay := time.Duration(p.random.IntN(250)*p.random.IntN(200)) * time.Millisecond
	choice, restarts := p.random.Int(), p.restarts.Load()
	p.attempts.Go(func() {
		time.Sleep(delay)
		nodes := p.cluster.serving()
		if len(nodes) == 0 || p.restarts.Load() != restarts { // no socket outlives all nodes
			return
		}
		node := nodes[choice%len(nodes)]
		node.awaitResume()
		_, _ = put(p.t.Context(), node.Service)
	})
}

func (p *process) invalidate(keys []string, scopes ...string) {
	start := time.Now()
	invalidate := func(ctx context.Context, s *Service) (uint64, error) {
		return s.Invalidate(ctx, tenant, InvalidateRequest{Scopes: scopes})
	}
	_, err := attempt(p, invalidate)
	for ; err != nil && time.Since(start) < 20*time.Second; _, err = attempt(p, invalidate) {
		p.recordInvalidation(keys, start, err)
		time.Sleep(50 * time.Millisecond)
	}
	p.recordInvalidation(keys, start, err)
}

func (p *process) recordInvalidation(keys []string, start time.Time, err error) {
	for _, key := range keys {
		e := event{op: "invalidate", key: key, start: start}
		if err == nil {
			e.status = Deleted
		}
		p.record(e)
	}
}

// useRandomly makes one random use of the cache.
func (p *process) useRandomly() {
	key := p.keys[p.random.IntN(len(p.keys))]
	switch n := p.random.IntN(100); {
	case n < p.readPercent/2:
		p.get(key, false)
	case n < p.readPercent:
		p.load(key)
	case p.random.IntN(100) < p.removePercent:
		p.remove(key)
	case p.isCounter(key) && p.random.IntN(5) > 0:
		p.write(Incr, key, "1", time.Time{})
	default:
		p.store(key)
	}
}

func (p *process) store(key string) {
	switch n := p.random.IntN(10); {
	case n < 2 && p.lastRead[key] != "" && !p.isCounter(key):
		p.write(Set, key, p.lastRead[key], time.Time{})
	case n < 5:
		p.write(Set, key, p.newValue(key), time.Time{})
	case n < 6:
		p.write(Add, key, p.newValue(key), time.Time{})
	case n < 7:
		p.write(Touch, key, "", time.Time{})
	case n < 8:
		if !p.checked && !p.check() {
			return
		}
		loaded := time.Now()
		p.work()
		p.write(Put, key, p.newValue(key), loaded)
	default:
		if hit, _ := p.get(key, false); !hit && p.checked {
			loaded := time.Now()
			p.work()
			p.write(afterMiss, key, p.newValue(key), loaded)
		}
	}
}

func (p *process) remove(key string) {
	switch p.random.IntN(8) {
	case 0:
		p.invalidate(p.keys, products.Scope())
	case 1, 2:
		p.invalidate([]string{key}, key)
	case 3, 4:
		p.invalidate([]string{key}, tagOf(key))
	case 5:
		p.write(DeleteLoaded, key, "", time.Time{})
	default:
		p.write(Delete, key, "", time.Time{})
	}
}

// run serves requests until a deadline.
func (p *process) run(until time.Time, use func(*process)) {
	for time.Now().Before(until) {
		p.began = time.Now()
		p.checked = false
		if p.random.IntN(2) == 0 {
			p.readSession()
		}
		use(p)
		time.Sleep(time.Duration(p.random.IntN(150_000)) * time.Microsecond)
	}
}
