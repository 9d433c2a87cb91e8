package casino

import (
	"context"
	"iter"
	"time"
)

// Watch yields all tables immediately and again after every change, including those caused by an expired deadline.
// Iteration stops when ctx is done, after an error, or when the node shuts down.
func (c *Casino) Watch(ctx context.Context) iter.Seq2[[]Table, error] {
	return func(yield func([]Table, error) bool) {
		for more := true; more && ctx.Err() == nil; {
			more = c.watchOnce(ctx, yield)
		}
	}
}

// watchOnce yields all tables and then waits for one of them to change.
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
	changes, err := c.node.Events(waiting, topics...) // subscribe before reading, so no change is missed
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
