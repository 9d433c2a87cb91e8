package main

import (
	"encoding/json"
	"net/http"
	"sync"
	"time"

	"klatch/test/couchbase/cbnode"
)

// maxLogged limits a writeLog, because benchmarks delay writes too.
const maxLogged = 1000

// writeLog records the first writes that its hook delays. It is safe for concurrent use.
type writeLog struct {
	mu     sync.Mutex // guards writes
	writes []write
}

type write struct {
	Key              string
	Durable          bool
	Arrived, Applied time.Time
}

// restart empties the log, and returns a hook that delays all writes.
func (l *writeLog) restart(delay time.Duration) cbnode.Hook {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.writes = nil
	return cbnode.OnWrites(func(r cbnode.Request) cbnode.Action {
		l.mu.Lock()
		defer l.mu.Unlock()
		if now := time.Now(); len(l.writes) < maxLogged {
			l.writes = append(l.writes, write{r.Key, r.Durable, now, now.Add(delay)})
		}
		return cbnode.Action{Before: delay}
	})
}

// ServeHTTP lists the writes in the order of their arrival.
func (l *writeLog) ServeHTTP(w http.ResponseWriter, _ *http.Request) {
	l.mu.Lock()
	writes := l.writes
	l.mu.Unlock()
	_ = json.NewEncoder(w).Encode(writes) // the client reports a failure
}
