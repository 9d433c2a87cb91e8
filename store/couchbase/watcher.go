package couchbase

import (
	"context"
	"errors"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/couchbase/gocbcore/v10"
	"github.com/couchbase/gocbcore/v10/memd"

	"klatch/internal/clock"
	"klatch/internal/concurrency/task"
	"klatch/store"
	"klatch/store/couchbase/internal/direct"
)

// probeInterval is the pause between two probes of a server.
const probeInterval = 250 * time.Millisecond

// watcher follows gocb's cluster map, and probes each of its servers on a direct connection. It is safe for concurrent
// use.
type watcher struct {
	agent        atomic.Pointer[gocbcore.Agent] // of the current client
	collectionID atomic.Uint32                  // from the last probe; it changes if the collection is created anew
	dialer       direct.Dialer
	lineage      *lineage
	opts         Options

	open   context.Context // canceled by close
	cancel context.CancelFunc
	probes task.Group

	updating sync.Mutex // serializes the replacement of current
	current  atomic.Pointer[topology]
}

func newWatcher(c collection, dialer direct.Dialer, lineage *lineage, opts Options) *watcher {
	w := &watcher{dialer: dialer, lineage: lineage, opts: opts}
	w.agent.Store(c.agent)
	w.collectionID.Store(c.id)
	w.open, w.cancel = context.WithCancel(context.Background())
	w.current.Store(&topology{})
	w.topology()
	return w
}

func (w *watcher) close() {
	w.cancel()
	w.probes.Close()
}

// collection returns the collection of the current client.
func (w *watcher) collection() collection {
	return collection{w.agent.Load(), w.collectionID.Load(), w.opts.KVTimeout, w.opts.DurableTimeout}
}

// topology returns the map by which gocb routes at this moment.
func (w *watcher) topology() *topology {
	if t := w.current.Load(); t.isCurrent(w.agent.Load()) {
		return t
	}
	w.updating.Lock()
	defer w.updating.Unlock()
	old := w.current.Load()
	if old.isCurrent(w.agent.Load()) {
		return old
	}
	m, err := readClusterMap(w.agent.Load())
	if err != nil {
		return old
	}
	t := &topology{clusterMap: m}
	for _, address := range m.servers {
		if i := slices.Index(old.servers, address); i >= 0 {
			t.states = append(t.states, old.states[i])
		} else {
			t.states = append(t.states, w.start(address))
		}
	}
	for _, state := range old.states {
		if !slices.Contains(t.states, state) {
			state.stopProbing()
		}
	}
	w.current.Store(t)
	if m.retires(old.clusterMap) {
		w.lineage.noteFailover(w.lineage.get())
	}
	return t
}

// route returns the topology for an operation on a document. If the document's server is down, it first finds out
// whether that has been failed over, so that no request is refused afterwards. gocb learns of it late if it asks the
// failed server for the new map, but a promoted replica rejects a replica read, and sends the map along.
func (w *watcher) route(ctx context.Context, id string) *topology {
	t := w.topology()
	active := t.chains[t.vbucket(id)][0]
	if active == noServer || t.states[active].isUp() {
		return t
	}
	key, _ := t.keyOn(active)
	for replica, server := range t.chains[t.vbucket(key)][1:] {
		if server != noServer && t.states[server].isUp() && t.isCurrent(w.agent.Load()) {
			_, _ = w.collection().getReplica(ctx, key, 1+replica) // only the map matters
		}
	}
	return w.topology()
}

// start begins to probe a server, which counts as up until a probe fails.
func (w *watcher) start(address string) *serverState {
	ctx, cancel := context.WithCancel(w.open)
	state := &serverState{stopProbing: cancel}
	state.probed.Store(new(error))
	state.confirmedUntil.Store(new(time.Now().Add(w.opts.confirmationTTL()))) // the map has just arrived
	w.probes.Go(func() { w.watch(ctx, address, state) })
	return state
}

// watch probes a server until ctx ends. It notices a crash at once, because that closes the connection.
func (w *watcher) watch(ctx context.Context, address string, state *serverState) {
	p := prober{watcher: w, address: address, state: state}
	defer p.disconnect()
	for ctx.Err() == nil {
		silent := p.explain(errSilent)
		// A slow probe goes on, so that a server is up again the moment it responds.
		before := state.probed.Load()
		stalled := time.AfterFunc(2*w.opts.KVTimeout, func() { state.probed.CompareAndSwap(before, &silent) })
		counts := w.lineage.get()
		reused := p.conn != nil
		err := p.probe(ctx)
		if reused && p.conn == nil { // a lost connection says nothing about the server
			err = p.probe(ctx)
		}
		stalled.Stop()
		p.detectRestart(counts, err)
		fault := p.explain(err)
		if fault != nil {
			state.lastDown.Store(&failedProbe{cause: fault, at: time.Now()})
		}
		state.probed.Store(&fault)
		if p.conn != nil {
			p.conn.Idle(ctx, probeInterval)
		} else {
			_ = clock.Sleep(ctx, probeInterval) // the loop checks ctx
		}
	}
}

// prober holds the connection on which one server is probed.
type prober struct {
	*watcher
	address  string
	conn     *direct.Conn // nil unless the last probe succeeded
	state    *serverState
	revision int64 // of the map that state.rebalancing comes from
	goal     int64 // the revision that confirmMap waits for
	goalRead time.Time
	served   bool           // a probe has succeeded
	stopped  *store.Lineage // the counts from before the server stopped; nil if it has not
}

// explain describes the result of a probe. If this node has never reached the server, the server may well be healthy.
func (p *prober) explain(err error) error {
	if p.served {
		return p.opts.explain(p.address, err, lostAdvice)
	}
	return p.opts.explain(p.address, err, neverReachedAdvice)
}

// detectRestart counts a failover when a server is back that has refused a probe. A timeout is no sign of a restart,
// after which a server refuses connections or is still loading. counts is from before the probe that returned err.
func (p *prober) detectRestart(counts store.Lineage, err error) {
	switch {
	case err == nil && p.stopped != nil:
		p.lineage.noteFailover(*p.stopped)
		p.stopped = nil
	case err == nil:
		p.served = true
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, os.ErrDeadlineExceeded):
	case p.served:
		p.stopped = &counts
	}
}

// probe returns nil if the server has loaded the bucket and gives the user access to the collection.
func (p *prober) probe(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, p.opts.ConnectTimeout)
	defer cancel()
	mayHaveRestarted := p.conn == nil
	if mayHaveRestarted {
		if p.conn, err = p.dialer.Dial(ctx, p.address); err != nil {
			return err
		}
	}
	collection, err := p.conn.CollectionID(ctx, p.opts.Scope+"."+p.opts.Collection)
	if direct.HasStatus(err, memd.StatusCollectionUnknown, memd.StatusScopeUnknown) {
		err = errNoCollection
	}
	if err == nil {
		err = p.confirmMap(ctx)
	}
	if err == nil && mayHaveRestarted {
		t := p.topology()
		err = t.checkWarm(ctx, p.conn, slices.Index(t.servers, p.address), collection)
	}
	if err == nil && p.revision != p.topology().source.RevID() {
		err = p.detectRebalance(ctx)
	}
	if err == nil {
		err = p.tryShortChain(ctx, collection)
	}
	if err != nil {
		p.disconnect()
		return err
	}
	p.collectionID.Store(collection)
	return nil
}

func (p *prober) detectRebalance(ctx context.Context) error {
	config, err := readConfig(ctx, p.conn)
	p.revision = config.Rev
	p.state.rebalancing.Store(config.VBucketServerMap.VBucketMapForward != nil)
	return err
}

// tryShortChain finds out whether the server accepts durable writes on its short chains. One stands for all of them.
func (p *prober) tryShortChain(ctx context.Context, collection uint32) error {
	t := p.topology()
	server := slices.Index(t.servers, p.address)
	id, found := t.keyIn(probeKey, func(chain []int) bool { return chain[0] == server && isShort(chain) })
	if !found {
		p.state.lacksCopies.Store(false)
		return nil
	}
	_, err := p.conn.Do(ctx, t.trialWrite(memd.CmdReplace, collection, id))
	response, responded := errors.AsType[*direct.StatusError](err)
	if !responded {
		return err
	}
	if response.Status != memd.StatusNotMyVBucket {
		p.state.lacksCopies.Store(response.Status == memd.StatusDurabilityImpossible)
	}
	return nil
}

func (p *prober) disconnect() {
	if p.conn != nil {
		p.conn.Close()
		p.conn = nil
	}
}

// checkWarm returns errLoading while a server warms up after a restart. A write cannot tell, because a full bucket
// gives the same status. But only during the warmup is a server unable to say that it does not have a document.
//
// It reads from one of the server's own vBuckets, because in a named collection the server rejects any vBucket that it
// has not loaded, with or without a warmup.
func (m clusterMap) checkWarm(ctx context.Context, conn *direct.Conn, server int, collection uint32) error {
	id, ok := m.keyOn(server)
	if !ok {
		return nil
	}
	read := memd.Packet{Command: memd.CmdGet, Key: []byte(id), Vbucket: m.vbucket(id), CollectionID: collection}
	_, err := conn.Do(ctx, read)
	switch {
	case direct.HasStatus(err, memd.StatusKeyNotFound, memd.StatusOutOfMemory):
		return nil
	case direct.HasStatus(err, memd.StatusNotMyVBucket) && m.lacksServers: // the indexes of the others have shifted
		return noAlternate()
	case direct.HasStatus(err, memd.StatusTmpFail, memd.StatusNotMyVBucket):
		return errLoading
	}
	return err
}
