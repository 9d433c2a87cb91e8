package node_test

import (
	"context"
	"net/http"

	"klatch"
	"klatch/internal/testkit/history"
	"klatch/proto"
	"klatch/session"
)

// sharedDocument is a document that all clients repeatedly write, delete and recreate.
type sharedDocument struct {
	site site
	id   string
}

// sharedDocuments have the same IDs at both tenants, so a write that crosses tenants breaks the history of two.
var sharedDocuments = []sharedDocument{
	{defaultSite, "doc1"}, {defaultSite, "doc2"}, {defaultSite, "doc3"},
	{shopSite, "doc1"}, {shopSite, "doc2"}, {shopSite, "doc3"},
}

func (d sharedDocument) key() string  { return d.site.tenant + "/" + d.id }
func (d sharedDocument) path() string { return "/v1/documents/" + d.id }

// get reads the document. Not found counts as a successful read if it carries the tombstone's version.
func (d sharedDocument) get(ctx context.Context, p *process, o history.Operation) (history.Response, error) {
	r, err := p.call(ctx, d.site, "GET "+d.path()+"?consistency="+o.Level, "", after(o.Token))
	switch deleted := r.version("Klatch-After"); {
	case r.Code != http.StatusNotFound:
		return history.Response{Outcome: history.OK, Version: r.version("ETag"), Value: r.Body.String()}, err
	case deleted == 0:
		return history.Response{Outcome: history.Absent}, nil
	default:
		return history.Response{Outcome: history.OK, Version: deleted}, nil
	}
}

// final implements finalReader.
func (d sharedDocument) final(p *process, level string) (history.Final, error) {
	return finalOf(d.get(context.Background(), p, history.Operation{Level: level}))
}

// documentClient is a user who reads and writes documents on random nodes.
type documentClient struct {
	*chaosClient
	ended map[string]proto.Version // by key, the version of the last deletion that this client saw
}

const ifAbsent = "If-None-Match: *"

// create creates all documents before the first fault.
func (c *documentClient) create() {
	for _, d := range sharedDocuments {
		c.put(d, history.Operation{Kind: history.Create}, ifAbsent)
	}
}

func (c *documentClient) step() {
	d := pick(c.rand, sharedDocuments...)
	seen := c.tokens[d.key()]
	exists := seen > c.ended[d.key()] // as far as the client knows
	write, swap := history.Operation{Kind: history.Write}, history.Operation{Kind: history.CAS, Expect: seen}
	switch dice := c.rand.IntN(100); {
	case dice < 20:
		c.put(d, write, "")
	case dice < 35 && exists:
		c.put(d, swap, ifMatch(seen))
	case dice < 35:
		c.put(d, write, ifAbsent)
	case dice < 40:
		c.end(d, write, "If-Match: *")
	case dice < 45 && exists:
		c.end(d, swap, ifMatch(seen))
	default:
		o := c.newRead(d.key(), c.anyLevel())
		c.send(d, o, func(ctx context.Context, p *process) (history.Response, error) { return d.get(ctx, p, o) })
	}
}

// send performs an operation on any node, and notes a deletion.
func (c *documentClient) send(d sharedDocument, o history.Operation, do action) {
	o.Key = d.key()
	if response := c.perform(c.anyNode(), o, do); response.Outcome == history.OK && response.Value == "" {
		c.ended[o.Key] = max(c.ended[o.Key], response.Version)
	}
}

func (c *documentClient) put(d sharedDocument, o history.Operation, condition string) {
	o.Value = c.next()
	c.send(d, o, func(ctx context.Context, p *process) (history.Response, error) {
		if condition == "" || c.oneIn(2) { // in Go, Put is always conditional
			r, err := p.call(ctx, d.site, "PUT "+d.path(), o.Value, condition)
			return history.Response{Outcome: history.OK, Version: r.version("ETag"), Value: o.Value}, err
		}
		doc := &klatch.Document{Body: []byte(o.Value), Version: o.Expect}
		_, err := p.visit(ctx, d.site, "", func(ctx context.Context, _ *session.Current) error {
			return p.public.Documents().Put(ctx, d.id, doc)
		})
		return history.Response{Outcome: history.OK, Version: doc.Version, Value: o.Value}, err
	})
}

func (c *documentClient) end(d sharedDocument, o history.Operation, condition string) {
	o.Ends = true
	c.send(d, o, func(ctx context.Context, p *process) (history.Response, error) {
		r, err := p.call(ctx, d.site, "DELETE "+d.path(), "", condition)
		version := r.version("Klatch-After")
		return history.Response{Outcome: history.OK, Version: version, Unconfirmed: r.unconfirmed()}, err
	})
}
