package casino

import (
	"context"
	"iter"
	"time"
)

// Watch returns all tables now and after each change, also if they change only because the time of a player is over. The loop ends
// when ctx ends, after an error, or when the node stops.
func (c *Casino) Watch(ctx context.Context) iter.Seq2[[]Table, error] {
	return func(yield func([]Table, error) bool) {
		for more := true; more && ctx.Err() == nil; {
			more = c.watchOnce(ctx, yield)
		}
	}
}

// watchOnce returns all tables, and then waits until one of them changes.
func (c *Casino) watchOnce(ctx context.Context, yield func([]Table, error) bool) (more bool) {
	waiting, stop := context.WithCancel(ctx)
	defer stop()
	names, err := c.Tables(ctx)
	if err != nil {
		yield(nil, err)
		return false
	}
	topics := []string{"document:" + tablesID}
	for _, name := range names {
		topics = append(topics, "document:"+tableID(name))
	}
	changes, err := c.node.Events(waiting, topics...) // before the tables are read, so that no change is missed
	if err != nil {
		yield(nil, err)
		return false
	}
	tables := make([]Table, len(names))
	for i, name := range names {
		if tables[i], err = c.Table(ctx, name); err != nil {
			yield(nil, err)
			return false
		}
		if left := time.Until(tables[i].Until); left > 0 {
			defer time.AfterFunc(left, stop).Stop()
		}
	}
	if !yield(tables, nil) {
		return false
	}
	next, end := iter.Pull(changes)
	defer end()
	_, changed := next()
	return changed || waiting.Err() != nil // otherwise the node has stopped
}
