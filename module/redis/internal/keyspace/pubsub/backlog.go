package pubsub

import "sync"

// The goroutine that receives a peer's messages also receives the replicas of all tenants, so it must not wait for one
// tenant's patterns. It still delivers cheap messages itself, which slows down a fast publisher.

const (
	// maxInlineSteps limits the product of the lengths of a channel and all patterns, for matching on that goroutine.
	maxInlineSteps = 1 << 20
	// maxBacklogBytes limits a backlog, and jobBytes is the memory of a job besides its data.
	maxBacklogBytes, jobBytes = 8 << 20, 128
)

// receive delivers a peer's message, later if that could be slow or earlier messages are waiting.
func (t *tenant) receive(m Message) {
	if t.messages.idle() && t.mu.TryRLock() {
		defer t.mu.RUnlock()
		if t.patternBytes <= maxInlineSteps/(len(m.Channel)+1) {
			t.matchLocked(m, Subscriber.Deliver)
			return
		}
	}
	if !t.messages.add(len(m.Channel)+len(m.Payload), func() { t.match(m, Subscriber.Deliver) }) {
		t.messages.replace(t.reportGap)
	}
}

// backlog runs jobs in order, on a goroutine that ends when there are none. The zero value is ready to use.
type backlog struct {
	mu    sync.Mutex // guards the fields below
	jobs  []job      // the first is running
	bytes int
}

type job struct {
	bytes int
	run   func()
}

func (b *backlog) idle() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.jobs) == 0
}

// add queues a job that retains the given number of bytes, or returns false if the backlog is full.
func (b *backlog) add(bytes int, run func()) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	bytes += jobBytes
	if b.bytes+bytes > maxBacklogBytes {
		return false
	}
	b.push(job{bytes, run})
	return true
}

// replace queues a job in place of all that are waiting.
func (b *backlog) replace(run func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.jobs) > 0 {
		b.jobs = []job{b.jobs[0]}
		b.bytes = b.jobs[0].bytes
	}
	b.push(job{run: run})
}

// push queues a job. The caller holds the lock.
func (b *backlog) push(j job) {
	b.bytes += j.bytes
	b.jobs = append(b.jobs, j)
	if len(b.jobs) == 1 {
		go b.drain()
	}
}

func (b *backlog) drain() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for len(b.jobs) > 0 {
		next := b.jobs[0]
		b.mu.Unlock()
		next.run()
		b.mu.Lock()
		b.bytes -= next.bytes
		b.jobs[0], b.jobs = job{}, b.jobs[1:]
	}
	b.jobs = nil
}
