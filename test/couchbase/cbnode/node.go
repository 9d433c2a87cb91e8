package cbnode

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/couchbase/gocbcore/v10/memd"

	"klatch/internal/sys/reserve"
)

// loopback is the only address that a node listens on.
const loopback = "127.0.0.1"

// Options configure a node. The zero value uses free ports, the bucket "default", and the user Administrator with the
// password "password".
type Options struct {
	// KVPort is the port for documents, and MgmtPort the port for the REST API. Zero means a free port. The node keeps
	// its ports when it restarts.
	KVPort, MgmtPort int

	// Bucket is the name of the only bucket. Default "default".
	Bucket string
	// User and Password are the only account. Default Administrator and password.
	User, Password string

	// Now is the clock for the expiry of documents and locks. Default time.Now. It may be ahead of the machine's clock.
	// Clients calculate expiry dates with the machine's clock, and the node converts these dates.
	Now func() time.Time

	// Hook decides what happens to each request. SetHook replaces it.
	Hook Hook
}

// Node is a running or stopped node. It is safe for concurrent use.
type Node struct {
	options     Options
	ports       *reserve.Range // the default ports, reserved until Close
	documents   *documents
	manifest    *manifest
	bucketUUID  string
	vbucketUUID atomic.Uint64

	connections atomic.Uint64
	requests    atomic.Uint64
	perCommand  [256]atomic.Uint64
	hook        atomic.Pointer[Hook]

	// freezing guards gate. While the node is frozen, gate is an open channel. Thaw closes the channel and sets gate to
	// nil.
	freezing sync.Mutex
	gate     chan struct{}

	// lifecycle guards running and closed. It is held while the node starts or stops.
	lifecycle sync.Mutex
	running   *incarnation
	closed    bool
}

// Start starts a node.
func Start(options Options) (*Node, error) {
	options.Bucket = cmp.Or(options.Bucket, "default")
	options.User = cmp.Or(options.User, "Administrator")
	options.Password = cmp.Or(options.Password, "password")
	if options.Now == nil {
		options.Now = time.Now
	}
	ports, err := reserve.Ports(2)
	if err != nil {
		return nil, fmt.Errorf("cbnode: start: %w", err)
	}
	options.KVPort, options.MgmtPort = cmp.Or(options.KVPort, ports.First), cmp.Or(options.MgmtPort, ports.First+1)
	var id [24]byte
	rand.Read(id[:])
	n := &Node{
		options: options, ports: ports, documents: newDocuments(options.Now), manifest: newManifest(),
		bucketUUID: hex.EncodeToString(id[:16]),
	}
	n.vbucketUUID.Store(binary.BigEndian.Uint64(id[16:]))
	n.SetHook(options.Hook)
	if err := n.Restart(); err != nil {
		ports.Release()
		return nil, err
	}
	return n, nil
}

// Restart starts a stopped node again, with the same ports and documents.
func (n *Node) Restart() error {
	n.lifecycle.Lock()
	defer n.lifecycle.Unlock()
	switch {
	case n.closed:
		return errors.New("cbnode: restart: the node is closed")
	case n.running != nil:
		return errors.New("cbnode: restart: the node is running; call Stop first")
	}
	run, err := start(n)
	if err != nil {
		return fmt.Errorf("cbnode: start: %w", err)
	}
	n.running = run
	return nil
}

// Stop closes the ports and all connections, and waits until the last request has ended. Requests that wait for a delay
// or for Thaw are lost. The node keeps its documents for Restart. It is safe to call Stop twice.
func (n *Node) Stop() {
	n.lifecycle.Lock()
	defer n.lifecycle.Unlock()
	if n.running != nil {
		n.running.stop()
		n.running = nil
	}
}

// Close stops the node. It cannot be restarted.
func (n *Node) Close() {
	n.Stop()
	n.lifecycle.Lock()
	defer n.lifecycle.Unlock()
	n.closed = true
	n.ports.Release()
}

// Disconnect closes all connections to the document port. Clients may connect again at once.
func (n *Node) Disconnect() {
	n.lifecycle.Lock()
	defer n.lifecycle.Unlock()
	if n.running != nil {
		n.running.disconnect()
	}
}

// Freeze makes the node hang like a stopped process. Connections stay open, new ones are accepted, and requests wait
// until Thaw. A frozen node can be stopped, and is still frozen after Restart.
func (n *Node) Freeze() {
	n.freezing.Lock()
	defer n.freezing.Unlock()
	if n.gate == nil {
		n.gate = make(chan struct{})
	}
}

// Thaw ends Freeze. The node then runs the waiting requests.
func (n *Node) Thaw() {
	n.freezing.Lock()
	defer n.freezing.Unlock()
	if n.gate != nil {
		close(n.gate)
		n.gate = nil
	}
}

// passGate waits while the node is frozen. It reports false if ctx ends first.
func (n *Node) passGate(ctx context.Context) bool {
	for {
		n.freezing.Lock()
		gate := n.gate
		n.freezing.Unlock()
		if gate == nil {
			return ctx.Err() == nil
		}
		select {
		case <-gate:
		case <-ctx.Done():
			return false
		}
	}
}

// SetHook replaces the hook for all requests that arrive from now on. Nil means no faults.
func (n *Node) SetHook(hook Hook) { n.hook.Store(&hook) }

// decide calls the hook.
func (n *Node) decide(r Request) Action {
	if hook := *n.hook.Load(); hook != nil {
		return hook(r)
	}
	return Action{}
}

// count counts a request.
func (n *Node) count(command memd.CmdCode) { n.perCommand[command].Add(1) }

// Requests returns how many requests with this command have arrived since Start, with any result.
func (n *Node) Requests(command memd.CmdCode) uint64 { return n.perCommand[command].Load() }

// Documents returns the number of documents in all collections, without expired ones.
func (n *Node) Documents() int { return n.documents.count() }

// Flush removes all documents, as a flush of the bucket does.
func (n *Node) Flush() {
	d := n.documents
	d.mu.Lock()
	defer d.mu.Unlock()
	d.flushed, d.byKey = d.byKey, map[documentKey]document{}
}

// Unflush puts back the documents that the last Flush removed, as a restore by Couchbase's own tools does.
func (n *Node) Unflush() {
	d := n.documents
	d.mu.Lock()
	defer d.mu.Unlock()
	maps.Copy(d.byKey, d.flushed)
}

// KVPort returns the port for documents.
func (n *Node) KVPort() int { return n.options.KVPort }

// MgmtPort returns the port of the REST API.
func (n *Node) MgmtPort() int { return n.options.MgmtPort }

// ConnectionString returns the string for gocb.Connect.
func (n *Node) ConnectionString() string {
	return fmt.Sprintf("couchbase://%s:%d", loopback, n.options.KVPort)
}

// URL returns the connection string with the bucket. Use it as klatch's store setting.
func (n *Node) URL() string { return n.ConnectionString() + "/" + n.options.Bucket }
