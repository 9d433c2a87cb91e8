package cache

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"klatch/cluster"
	"klatch/internal/clock"
)

var (
	// loadMethod fetches values from the owner of their keys. It is a long call if the owner has to load any. The
	// timeout is generous because a duplicate load costs more than waiting.
	loadMethod = cluster.Method[loadRequest, loadReply]{
		Name: "cache.load", AckTimeout: 3 * time.Second,
	}
	// leaveMethod notifies the owner that no reader waits for the loadRequest with this ID any more.
	leaveMethod = cluster.Method[uint64, struct{}]{Name: "cache.leave"}
)

const (
	// maxReplyBytes limits the total size of the values in a reply. The caller loads the rest itself.
	maxReplyBytes = 200 << 10
	// hintTimeout bounds the calls of leaveMethod, which correctness does not depend on.
	hintTimeout = time.Second
	// firstWait is the Wait of the first request for a batch of keys. It also limits the wait for a stalled owner.
	firstWait = 100 * time.Millisecond
)

// errPending ends the wait for the loads of a peer's request, but not the loads.
var errPending = errors.New("the reply is due")

// errOtherBuild refuses a request with another core.format. The caller then asks the keys' next owners, so that each
// build still shares its loads.
var errOtherBuild = errors.New("this node runs another build of the program")

type loadRequest struct {
	Name           string // cache name
	Format         string // see core.format
	Keys           [][]byte
	ID             uint64 // random
	Refresh, Again bool   // see want
	Depth          uint8  // see want

	Wait time.Duration // if positive, when to reply even if some keys are still being loaded
}

type loadReply struct {
	Values []peerValue   // in key order; empty if none can be supplied
	Took   time.Duration // from request arrival until the ages were measured
}

// peerValue is the reply for one key.
type peerValue struct {
	Kind         valueKind
	Epoch        uint64 // see entry
	Age          time.Duration
	TTL, Refresh time.Duration // see entry
	Data         []byte
}

type valueKind uint8

const (
	kindUnknown valueKind = iota // the caller must load the value itself
	kindAbsent                   // the key does not exist
	kindPresent
	kindPending // the key is still being loaded; the caller should retry
)

// request returns a request for keys, which owner has assigned to a peer.
func (c *core) request(keys ...any) loadRequest {
	req := loadRequest{Name: c.name, Format: c.format, ID: rand.Uint64()}
	for _, key := range keys {
		packed, _ := marshalValue(key) // already validated by owner
		req.Keys = append(req.Keys, packed)
	}
	return req
}

// keysOf returns the keys of a request, or nil if they cannot be decoded.
func (c *core) keysOf(req loadRequest) []any {
	keys := make([]any, len(req.Keys))
	for i, packed := range req.Keys {
		var err error
		if keys[i], err = unmarshalAs(c.keyType, packed, unmarshalValue); err != nil {
			return nil
		}
	}
	return keys
}

// fetch sends the request for keys to a peer. It returns the keys that this node must load itself, because the peer
// could not load them or they were invalidated meanwhile, and those that the peer is still loading.
func (j *job) fetch(
	ctx context.Context, node string, req loadRequest, keys []any,
) (missing, pending []any, _ error) {
	ctx, span := j.startSpan(ctx, "fetch cache entries from a peer")
	defer span.End()
	// The peer may wait for a slot and then for the load function.
	ctx, cancel := j.withTimeout(ctx, 2*j.opts.LoadTimeout+loadMethod.AckTimeout, nil)
	defer cancel()
	sent, wanted := time.Now(), j.whileWanted(ctx, keys)
	reply, err := cluster.Call(wanted, j.hub.peers, node, loadMethod, req)
	if err != nil {
		span.Fail(err)
		if wanted.Err() != nil && ctx.Err() == nil {
			ctx, cancel := context.WithTimeout(ctx, hintTimeout)
			defer cancel()
			_, _ = cluster.Call(ctx, j.hub.peers, node, leaveMethod, req.ID) // best effort
		}
		return nil, nil, err
	}
	measured := sent.Add(min(reply.Took, time.Since(sent))) // the peer measured the ages no earlier than this
	epoch := j.epoch
	if slices.ContainsFunc(reply.Values, func(v peerValue) bool { return v.Epoch > epoch }) {
		epoch, _ = j.purges.Current(ctx, j.space) // on failure, zero makes the values older than they are
	}
	results := make([]*entry, len(keys))
	j.runCodec("Unmarshal", keys[:min(len(keys), len(reply.Values))], func(i int) (err error) {
		results[i], err = j.decode(keys[i], reply.Values[i], measured, epoch)
		return err
	})
	for i, key := range keys {
		switch {
		case results[i] != nil:
			j.finish(key, results[i])
		case i < len(reply.Values) && reply.Values[i].Kind == kindPending:
			pending = append(pending, key)
		default:
			missing = append(missing, key)
		}
	}
	return missing, pending, nil
}

// runCodec calls code with the index of each key, and reports its failures.
func (c *core) runCodec(callback string, keys []any, code func(i int) error) {
	var errs []error
	for i := 0; i < len(keys); i++ {
		err := <-isolate(func() error { // one goroutine for all keys up to the next failure
			for ; i < len(keys); i++ {
				if err := code(i); err != nil {
					return err
				}
			}
			return nil
		})
		if err != nil {
			errs = append(errs, err)
		}
	}
	c.report(callback, errs)
}

// decode returns the entry for a value from a peer, or nil if it is unusable. It trusts the peer's epoch only up to
// the given one, which this node has seen in the store.
func (j *job) decode(key any, remote peerValue, measured time.Time, epoch uint64) (*entry, error) {
	r := result{epoch: min(epoch, remote.Epoch), asOf: clock.At(measured.Add(-remote.Age))}
	var value any
	switch remote.Kind {
	case kindAbsent:
		r.err = ErrNotFound
	case kindPresent:
		var err error
		if value, err = unmarshalAs(j.valueType, remote.Data, j.opts.Unmarshal); err != nil {
			return nil, err
		}
	default:
		return nil, nil
	}
	e := j.complete(key, value, r, refreshPoint())
	if remote.Kind == kindPresent {
		if e.err != nil {
			return nil, nil // a callback has panicked, which the local load will report
		}
		if j.opts.TTLFor != nil && remote.TTL > 0 { // its result may depend on the time of the call
			e.ttl = min(remote.TTL, j.maxTTL())
			e.expires = e.ttl
		}
		if e.ttl == remote.TTL { // refresh in the peer's batches
			e.refresh = remote.Refresh
		}
		if remote.Age >= e.expires || j.refresh && remote.Age >= e.refresh {
			return nil, nil
		}
	}
	if !j.alive(e) {
		return nil, nil
	}
	return e, nil
}

// serve handles loadMethod. A stalled node leaves slow keys to the caller, whose database connection may be healthy. It
// still loads them too, and so notices when it has recovered.
func (c *core) serve(ctx context.Context, req loadRequest) (loadReply, error) {
	if req.Format != c.format {
		return loadReply{}, errOtherBuild
	}
	keys, arrived := c.keysOf(req), time.Now()
	found := make([]*entry, len(keys))
	wait, unfinished := req.Wait, kindPending
	if c.stalled.Load() {
		wait, unfinished = firstWait, kindUnknown
	}
	var missing []any
	for i, key := range keys {
		e := c.inMemory(ctx, c.hash(key), clock.At(arrived))
		if e == nil || e.pair.key() != key || req.Refresh && e.age() >= e.refresh {
			missing = append(missing, key)
		} else {
			found[i] = e
		}
	}
	if len(missing) > 0 {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		c.hub.serving.Store(req.ID, &cancel)
		defer c.hub.serving.CompareAndDelete(req.ID, &cancel)
		if err := cluster.Detach(ctx); err != nil {
			return loadReply{}, err
		}
		if wait > 0 {
			var stop func()
			ctx, stop = context.WithTimeoutCause(ctx, wait, errPending)
			defer stop()
		}
		need := want{depth: int(req.Depth), refresh: req.Refresh, again: req.Again, forPeer: true}
		loaded, err := c.await(ctx, missing, need)
		if err != nil && !errors.Is(err, errPending) {
			return loadReply{}, nil
		}
		for i := range found {
			if found[i] == nil {
				found[i], loaded = loaded[0], loaded[1:]
			}
		}
	}
	return c.reply(keys, found, unfinished, arrived), nil
}

// reply encodes entries for a peer request received at arrived. Those that are nil get the kind unfinished.
func (c *core) reply(keys []any, entries []*entry, unfinished valueKind, arrived time.Time) loadReply {
	reply := loadReply{Values: make([]peerValue, len(entries)), Took: time.Since(arrived)}
	size := 0
	c.runCodec("Marshal", keys, func(i int) error {
		e, v := entries[i], &reply.Values[i]
		if e == nil {
			v.Kind = unfinished
			return nil
		}
		*v = peerValue{Epoch: e.epoch, Age: e.age(), TTL: e.ttl, Refresh: e.refresh}
		switch {
		case errors.Is(e.err, ErrNotFound):
			v.Kind = kindAbsent
		case e.err == nil && c.shares && size <= maxReplyBytes:
			packed, err := c.opts.Marshal(e.pair.value())
			if err != nil {
				return err
			}
			size += len(packed)
			if size <= maxReplyBytes {
				v.Kind, v.Data = kindPresent, packed
			}
		}
		return nil
	})
	return reply
}
