package journal

import (
	"slices"
	"time"

	"klatch/proto"
)

// Copy is the content of a journal, for a node that joins the cluster.
type Copy struct {
	Entries  []CopiedEntry // oldest first
	Coverage Coverage
}

// CopiedEntry is a logout in a [Copy].
type CopiedEntry struct {
	Logout proto.Logout
	Age    time.Duration // how much of its [Span] is over
	Added  int64         // in Unix milliseconds
}

// copiedEntryBytes bounds the encoding of a CopiedEntry, apart from its strings.
const copiedEntryBytes = 128

// Copy returns the logouts of all tenants, and as many of the latest others as fit in maxBytes once they are encoded.
func (j *Journal) Copy(maxBytes int) Copy {
	j.mu.RLock()
	defer j.mu.RUnlock()
	c := Copy{Coverage: j.coverage}
	take := func(e entry) {
		c.Entries = append(c.Entries, CopiedEntry{Logout: e.Logout, Age: j.age - e.age, Added: e.added})
		maxBytes -= copiedEntryBytes + len(e.Key.Tenant) + len(e.Key.ID) + len(e.Application)
	}
	for _, epoch := range j.epochs.Range {
		take(epoch.(entry))
	}
	for _, e := range slices.Backward(j.entries) {
		if maxBytes <= 0 {
			c.Coverage = Coverage{Since: time.UnixMilli(e.added), Full: true}
			break
		}
		take(e)
	}
	slices.Reverse(c.Entries)
	return c
}

// Prepend adds the logouts of a peer's journal, which are older than those that this one has received.
func (j *Journal) Prepend(c Copy) {
	j.mu.Lock()
	defer j.mu.Unlock()
	own := j.entries
	j.release()
	if c.Coverage.Since.Before(j.coverage.Since) && !j.coverage.Full {
		j.coverage = c.Coverage
	}
	for _, e := range c.Entries {
		j.add(e.Logout, j.age-e.Age, e.Added)
	}
	for _, e := range own {
		j.add(e.Logout, e.age, e.added)
	}
}
