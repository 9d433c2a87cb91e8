package node_test

import (
	"context"
	"errors"
	"fmt"
	"time"

	"klatch/internal/document"
	"klatch/internal/record"
	"klatch/internal/sessiondb"
	"klatch/internal/testkit/history"
	"klatch/proto"
)

// chaosDocuments lists the document IDs of a run. Clients repeatedly delete and recreate these documents.
var chaosDocuments = []string{"doc1", "doc2", "doc3", "doc4", "doc5", "doc6"}

// documentClient is a user who reads and writes documents on random nodes.
type documentClient struct {
	*chaosClient
	ended map[string]proto.Version // by document, the version of the last deletion that this client saw
}

// create creates all documents before the first fault.
func (c *documentClient) create() {
	for _, id := range chaosDocuments {
		c.put(c.rig.nodes[0], id, history.Create, document.Condition{Absent: true})
	}
}

func (c *documentClient) run(until time.Time) {
	for time.Now().Before(until) {
		c.step(c.rig.nodes[c.rand.IntN(len(c.rig.nodes))], chaosDocuments[c.rand.IntN(len(chaosDocuments))])
		time.Sleep(time.Duration(c.rand.Int64N(int64(60 * time.Millisecond))))
	}
}

func (c *documentClient) step(at *machine, id string) {
	known, kind := document.Condition{Version: c.tokens[id]}, history.CAS
	if c.tokens[id] <= c.ended[id] { // the client believes that the document does not exist
		known, kind = document.Condition{Absent: true}, history.Write
	}
	switch dice := c.rand.IntN(100); {
	case dice < 20:
		c.put(at, id, history.Write, document.Condition{})
	case dice < 35:
		c.put(at, id, kind, known)
	case dice < 40:
		c.end(at, id, history.Write, document.Condition{Exists: true})
	case dice < 45 && kind == history.CAS:
		c.end(at, id, kind, known)
	default:
		c.read(at, id, []string{history.Local, history.Session, history.Session, history.Latest}[c.rand.IntN(4)])
	}
}

// performOnDocuments is like perform for document operations.
func (c *documentClient) performOnDocuments(
	at *machine, o history.Operation, do func(context.Context, *document.Manager) (history.Response, error),
) {
	engine := at.running()
	c.performOn(at, engine, o, func(ctx context.Context, _ *sessiondb.Manager) (history.Response, error) {
		response, err := do(ctx, engine.documents)
		if response.Outcome == history.OK && response.Value == "" {
			c.ended[o.Key] = max(c.ended[o.Key], response.Version)
		}
		return response, err
	})
}

// foundDocument converts a result to a history entry. Not found counts as a successful read if it carries the
// tombstone's version.
func foundDocument(d *document.Document, err error) (history.Response, error) {
	var absent *document.AbsentError
	var conflict *document.ConflictError
	switch {
	case err == nil:
		return history.Response{Outcome: history.OK, Version: d.Version, Value: string(d.Body)}, nil
	case errors.As(err, &absent) && absent.Since == 0:
		return history.Response{Outcome: history.Absent}, nil
	case errors.As(err, &absent):
		return history.Response{Outcome: history.OK, Version: absent.Since}, nil
	case errors.As(err, &conflict):
		return history.Response{Outcome: history.Conflict, Version: conflict.Current}, nil
	}
	return history.Response{}, err
}

func (c *documentClient) read(at *machine, id, level string) {
	o := history.Operation{Key: id, Kind: history.Read, Level: level}
	if level == history.Session {
		o.Token = c.tokens[id]
	}
	parsed, err := record.ParseLevel(level)
	if err != nil {
		c.rig.t.Error(err)
	}
	c.performOnDocuments(at, o, func(ctx context.Context, m *document.Manager) (history.Response, error) {
		return foundDocument(m.Get(ctx, id, document.ReadOptions{Level: parsed, After: o.Token}))
	})
}

func (c *documentClient) put(at *machine, id string, kind history.Kind, condition document.Condition) {
	o := history.Operation{Key: id, Kind: kind, Expect: condition.Version, Value: c.next()}
	c.performOnDocuments(at, o, func(ctx context.Context, m *document.Manager) (history.Response, error) {
		written, _, err := m.Put(ctx, id, document.Draft{Body: []byte(o.Value)}, condition)
		return foundDocument(written, err)
	})
}

func (c *documentClient) end(at *machine, id string, kind history.Kind, condition document.Condition) {
	o := history.Operation{Key: id, Kind: kind, Expect: condition.Version, Ends: true}
	c.performOnDocuments(at, o, func(ctx context.Context, m *document.Manager) (history.Response, error) {
		version, unconfirmed, err := m.Delete(ctx, id, condition)
		if err != nil {
			return foundDocument(nil, err)
		}
		return history.Response{Outcome: history.OK, Version: version, Unconfirmed: unconfirmed}, nil
	})
}

// finalDocuments adds every document's final state to final. It fails the test if a node would serve a version that
// differs from the store's.
func (r *rig) finalDocuments(final map[string]history.Final) error {
	for _, id := range chaosDocuments {
		for _, n := range r.nodes {
			var seen [2]history.Response
			for i, level := range []record.Level{record.Local, record.Latest} {
				response, err := foundDocument(n.running().documents.Get(context.Background(), id,
					document.ReadOptions{Level: level}))
				if err != nil {
					return fmt.Errorf("reading %s at the end: %w", id, err)
				}
				seen[i] = response
			}
			copy, truth := seen[0], seen[1]
			if copy.Version != truth.Version {
				r.t.Errorf("found by comparison: at the end %s serves version %s of %s, the store has %s",
					n.name, copy.Version, id, truth.Version)
			}
			final[id] = history.Final{Found: truth.Outcome == history.OK, Version: truth.Version, Value: truth.Value}
		}
	}
	return nil
}
