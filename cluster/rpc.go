package cluster

import (
	"bytes"
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/vmihailenco/msgpack/v5"
)

// Method declares an RPC with request type Req and reply type Resp. Register its handler with [Handle], and call it
// with [Call] or [CallAll].
//
// Requests and replies are encoded as msgpack, with struct fields by name, so fields can be added in later releases.
// A json struct tag applies where there is no msgpack tag. Use struct{} for an empty request or reply.
type Method[Req, Resp any] MethodSpec

// MethodSpec is the untyped part of a [Method].
type MethodSpec struct {
	// Name has the form "service.method".
	Name string
	// AckTimeout is for calls on a request path that have a fallback. If it is set, a call fails unless the member
	// replies or calls [Detach] within this time, and further calls from the same service to that member fail fast for
	// a second. Such calls also wait for a busy member instead of failing with [ErrBusy].
	AckTimeout time.Duration
	// AnyMember exempts the method from [Services.Gate]. Set it only for invalidations, and for what an operator needs
	// to diagnose and stop a node that cannot use the store.
	AnyMember bool
	// Private sends the call over a connection that is authenticated like a stream, so that the gossip keys can neither
	// read nor forge it. It may have up to [MaxPrivateBytes], and delays no notification. Its handler may wait without
	// [Detach]. AckTimeout and AnyMember do not apply.
	Private bool
}

// Caller is the transport under [Call]. [Cluster] implements it.
type Caller interface {
	// Invoke sends an encoded request to a member, and returns the encoded reply.
	Invoke(ctx context.Context, member string, method MethodSpec, request []byte) ([]byte, error)
}

// Peers is a [Caller] that also lists the members. [Cluster] implements it.
type Peers interface {
	Caller
	Members() []Member
}

// Call calls a method on a live member, which may be this node. It waits until ctx ends, so set a deadline.
//
// Call returns [ErrUnreachable] if no live member has this name or the network fails. If the handler fails, or the
// member does not know the method, Call returns [ErrRefused] with the text of the member's error.
func Call[Req, Resp any](ctx context.Context, c Caller, member string, m Method[Req, Resp], req Req) (Resp, error) {
	var resp Resp
	body, err := encode(req)
	if err == nil {
		body, err = c.Invoke(ctx, member, MethodSpec(m), body)
	}
	if err == nil {
		resp, err = decode[Resp](body)
	}
	if err != nil {
		err = fmt.Errorf("call %s on %s: %w", m.Name, member, err)
	}
	return resp, err
}

// Result is the outcome of [CallAll] on one member.
type Result[Resp any] struct {
	Member string
	Value  Resp
	Err    error // as from [Call]
}

// CallAll calls a method on all live members in parallel, including this node. The results are sorted by member.
func CallAll[Req, Resp any](ctx context.Context, p Peers, m Method[Req, Resp], req Req) []Result[Resp] {
	var results []Result[Resp]
	for _, member := range p.Members() {
		if member.Alive {
			results = append(results, Result[Resp]{Member: member.Name})
		}
	}
	var wg sync.WaitGroup
	for i := range results {
		r := &results[i]
		wg.Go(func() { r.Value, r.Err = Call(ctx, p, r.Member, m, req) })
	}
	wg.Wait()
	return results
}

// Mux routes requests to handlers by method name. The zero value is ready to use. Register all handlers before
// [Cluster.Start]; after that, a Mux is safe for concurrent use.
type Mux struct {
	handlers map[string]methodHandler // by method name
	serving  bool                     // set by Cluster.Start
}

type methodHandler struct {
	spec  MethodSpec
	serve func(ctx context.Context, request []byte) ([]byte, error)
}

// Handle registers the handler of a method. It panics if the method already has one, or if the cluster has started,
// because a request could then have been refused for lack of the handler.
//
// A node runs a limited number of handlers at once, so a handler that waits for anything slow should call [Detach]
// first. Handlers must return when ctx ends, because [Cluster.Close] waits for them.
func Handle[Req, Resp any](mux *Mux, m Method[Req, Resp], handler func(context.Context, Req) (Resp, error)) {
	switch {
	case mux.serving:
		panic("cluster: handler for " + m.Name + " registered after Start")
	case mux.handlers[m.Name].serve != nil:
		panic("cluster: duplicate handler for " + m.Name)
	case mux.handlers == nil:
		mux.handlers = map[string]methodHandler{}
	}
	serve := func(ctx context.Context, request []byte) ([]byte, error) {
		req, err := decode[Req](request)
		if err != nil {
			return nil, err
		}
		resp, err := handler(ctx, req)
		if err != nil {
			return nil, err
		}
		return encode(resp)
	}
	mux.handlers[m.Name] = methodHandler{MethodSpec(m), serve}
}

// Serve runs the handler of a method on an encoded request, and returns the encoded reply.
func (mux *Mux) Serve(ctx context.Context, method string, request []byte) ([]byte, error) {
	h, ok := mux.handlers[method]
	if !ok {
		return nil, unknownMethod(method)
	}
	return h.serve(ctx, request)
}

// detachKey is the context key of the function behind [Detach].
type detachKey struct{}

// Detach turns the call that a handler is serving into a long call. The caller gets an acknowledgement, which
// satisfies its AckTimeout, and the handler no longer counts towards the limit on concurrent handlers. The method must
// be idempotent, because the handler runs again if its reply is lost.
//
// Call Detach from the handler's goroutine. It returns [ErrBusy] if the node has too many long calls; the handler
// should then return that error. Detach does nothing if the caller is this node.
func Detach(ctx context.Context) error {
	if detach, ok := ctx.Value(detachKey{}).(func() error); ok {
		return detach()
	}
	return nil
}

func encode(v any) ([]byte, error) {
	var buf bytes.Buffer
	e := msgpack.GetEncoder()
	defer msgpack.PutEncoder(e)
	e.Reset(&buf)
	e.SetCustomStructTag("json")
	e.UseCompactInts(true)
	if err := e.Encode(v); err != nil {
		return nil, fmt.Errorf("encode %T: %w", v, err)
	}
	return buf.Bytes(), nil
}

func decode[T any](p []byte) (T, error) {
	var v, zero T
	d := msgpack.NewDecoder(bytes.NewReader(p))
	d.SetCustomStructTag("json")
	if err := d.Decode(&v); err != nil {
		return zero, fmt.Errorf("decode %T: %w", v, err)
	}
	return v, nil
}

// unknownMethod returns the error for a method without a handler. Callers on other nodes recognize it by its text.
func unknownMethod(name string) error {
	return fmt.Errorf("%w %.40q; the node may run another release or lack this feature", ErrUnknownMethod, name)
}
