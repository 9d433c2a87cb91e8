package appcache

import (
	"crypto/rand"
	"fmt"
	"strconv"
	"testing"
)

const tenant = "default"

var products = Name{"shop", "products"}

func keyScope(key any) string { return products.KeyScope(fmt.Sprint(key)) }

func (c *testCluster) invalidate(node int, scopes ...string) {
	c.t.Helper()
	if _, err := c.nodes[node].Invalidate(c.t.Context(), tenant, InvalidateRequest{Scopes: scopes}); err != nil {
		c.t.Error(err)
	}
}

// request is a web request that has made its check.
type request struct {
	t    testing.TB
	node *Service
	Header
}

func (c *testCluster) begin(node int) request {
	c.t.Helper()
	return c.nodes[node].begin()
}

func (n *testNode) begin() request {
	n.c.t.Helper()
	r := request{t: n.c.t, node: n.Service, Header: Header{Name: products}}
	r.check()
	r.Since = new(r.Epoch)
	return r
}

func (r *request) check() {
	r.t.Helper()
	reply, err := r.node.Check(r.t.Context(), tenant, CheckRequest{Application: products.Application})
	if err != nil {
		r.t.Error(err)
	}
	r.Position = reply.Position
}

func (r request) item(key string, wait bool) Item {
	r.t.Helper()
	items, err := r.node.Get(r.t.Context(), tenant, GetRequest{r.Header, []string{key}, wait, 2, nil})
	if err != nil {
		return Item{Status: Status(err.Error())}
	}
	if items[0].Status == Hit && !items[0].Private && *items[0].Epoch < r.Epoch {
		r.t.Errorf("a hit has the epoch %d, want at least %d", *items[0].Epoch, r.Epoch)
	}
	return items[0]
}

// get returns the value of a key, or else the status.
func (r request) get(key string, wait bool) string {
	r.t.Helper()
	item := r.item(key, wait)
	if item.Status != Hit {
		return string(item.Status)
	}
	return textOf(item)
}

func textOf(hit Item) string {
	if hit.Integer != nil {
		return strconv.FormatInt(*hit.Integer, 10)
	}
	return string(hit.Value)
}

func (r request) want(key, want string) {
	r.t.Helper()
	if got := r.get(key, false); got != want {
		r.t.Errorf("get = %.40q, want %.40q", got, want)
	}
}

// wantMiss is like want for a get that takes no lease.
func (r request) wantMiss(key string) {
	r.t.Helper()
	r.Since = nil
	r.want(key, "load")
}

// itemOf returns an item with a value, which is an integer if it looks like one.
func itemOf(key, value string, tags ...string) Fill {
	item := Fill{Key: key, Tags: tags, TTL: 600_000}
	if integer, err := strconv.ParseInt(value, 10, 64); err == nil {
		item.Integer = &integer
	} else {
		item.Value = []byte(value)
	}
	return item
}

func (r request) fillOf(key, value string, tags []string) FillRequest {
	return FillRequest{r.Header, []Fill{itemOf(key, value, tags...)}}
}

func (r request) fill(key, value string, tags ...string) {
	r.t.Helper()
	if _, err := r.node.Fill(r.t.Context(), tenant, r.fillOf(key, value, tags)); err != nil {
		r.t.Error(err)
	}
}

// afterMiss stands for the op Put with AfterMiss.
const afterMiss Op = "afterMiss"

func putOf(h Header, op Op, item Fill) PutRequest {
	req := PutRequest{FillRequest: FillRequest{h, []Fill{item}}, Op: op, ID: rand.Text()}
	if op == afterMiss {
		req.Op = Put
		req.AfterMiss = true
	}
	return req
}

// send sends a write as a client does, and returns the sum, the status or the error.
func (r request) send(req PutRequest) string {
	r.t.Helper()
	for range 5 {
		reply, err := r.node.Put(r.t.Context(), tenant, req)
		switch {
		case err != nil:
			return err.Error()
		case reply.Items[0].Integer != nil:
			return fmt.Sprint(*reply.Items[0].Integer)
		case reply.Items[0].Status != Stale:
			return string(reply.Items[0].Status)
		}
		r.check()
		req.Position = r.Position
	}
	return string(Stale)
}

// write runs a write, and compares what send returns.
func (r request) write(op Op, key, value, want string, tags ...string) {
	r.t.Helper()
	if got := r.send(putOf(r.Header, op, itemOf(key, value, tags...))); got != want {
		r.t.Errorf("%s %.40q = %s, want %s", op, value, got, want)
	}
}
