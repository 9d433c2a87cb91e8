package appcache

import (
	"context"
	"crypto/rand"
	"slices"
)

// This file completes a delete of several keys, whose owners each purge theirs at another moment.
//
// Suppose that a page is built from a cached price, and that one call deletes both. The page's owner is faster. A new
// request misses the page, still finds the old price, and caches a page with it. So once all keys are deleted, their
// owners also delete what has been loaded meanwhile, or is being loaded. If they find something, a third value may have
// been built from that in the same way, so they repeat the step.

// maxRepeats limits those steps, because each finds a new load of a hot key. It covers values nested four deep.
const maxRepeats = 3

// deleteDerived takes a delete's results and reply, and returns the reply for the client.
func (s *Service) deleteDerived(ctx context.Context, c writeCall, results []written, reply PutReply) (PutReply, error) {
	atOnce := len(s.owners()) == 1
	for _, r := range results {
		if r.Status == Stale { // the client must send all keys again; their owners remember the results
			reply.Items = slices.Repeat([]PutResult{{Status: Stale}}, len(results))
			return reply, nil
		}
		atOnce = atOnce && r.Epoch == reply.Epoch
	}
	if atOnce {
		return reply, nil
	}
	c.Request.Op = DeleteLoaded
	for range min(maxRepeats, len(results)-1) {
		// The keys of an owner that has failed were invalidated after all others.
		c.Request.Items = pick(c.Request.Items, withStatus(results))
		c.Request.ID = rand.Text()
		c.Request.Epoch = reply.Epoch // an item is then stale only after a later purge, which has the same effect

		results, _ = s.sendToOwners(ctx, c) // after an error, some have no status
		epoch, err := s.invalidateUnwritten(ctx, c, results)
		if err != nil {
			return PutReply{}, err
		}
		reply.Epoch = max(reply.Epoch, epoch)
		if !slices.ContainsFunc(results, func(r written) bool { return r.Status == Deleted }) {
			break
		}
	}
	return reply, nil
}

// withStatus returns the indexes of the results that an owner has sent.
func withStatus(results []written) (indexes []int) {
	for i, r := range results {
		if r.Status != "" {
			indexes = append(indexes, i)
		}
	}
	return indexes
}
