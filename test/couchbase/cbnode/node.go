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

// ClientLeak names a goroutine that leak checks must ignore. If a connection breaks during authentication, gocbcore
// 10.8.1 reports the result twice on a channel with room for one, and the second send blocks forever. Any test that
// stops a node or a client while it connects can trigger this.
const ClientLeak = "github.com/couchbase/gocbcore/v10.(*memdClientDialerComponent).buildAuthHandler.func1.2"

// loopback is the only address that a node listens on.
const loopback = "127.0.0.1"

// Options configure a node. The zero value uses free ports, the bucket "default", and the user Administrator with the
// password "password".
type Options struct {
	// KVPort is the key/value port and MgmtPort the REST API port. Zero picks a free port. The node keeps its ports
	// across restarts.
	KVPort, MgmtPort int

	// Bucket is the name of the only bucket. The default is "default".
	Bucket string
	// User and Password are the credentials of the only account. The defaults are Administrator and password.
	User, Password string

	// Now is the clock used for document and lock expiry. The default is time.Now. It may run ahead of the system
	// clock, in which case the node translates the timestamps that clients send.
	Now func() time.Time

	// RangeScans enables the range scans of Couchbase Server 7.6, for keys only.
	RangeScans bool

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
	scans       sync.Map // the remaining keys of each range scan, by its ID
	perCommand  [256]atomic.Uint64
	hook        atomic.Pointer[Hook]

	// freezing guards frozen, which is non-nil while the node is frozen. Thaw closes it and sets it to nil.
	freezing sync.Mutex
	frozen   chan struct{}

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

// Stop closes the listeners and all connections, and waits for in-flight requests. Delayed and frozen requests are
// dropped. The documents are kept for Restart. Stop is idempotent.
func (n *Node) Stop() {
	n.lifecycle.Lock()
	defer n.lifecycle.Unlock()
	if n.running != nil {
		n.running.stop()
		n.running = nil
	}
}

// Close stops the node permanently.
func (n *Node) Close() {
	n.Stop()
	n.lifecycle.Lock()
	defer n.lifecycle.Unlock()
	n.closed = true
	n.ports.Release()
}

// Disconnect closes all connections to the KV port. Clients may reconnect immediately.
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
	if n.frozen == nil {
		n.frozen = make(chan struct{})
	}
}

// Thaw undoes Freeze and runs the blocked requests.
func (n *Node) Thaw() {
	n.freezing.Lock()
	defer n.freezing.Unlock()
	if n.frozen != nil {
		close(n.frozen)
		n.frozen = nil
	}
}

// waitThawed blocks while the node is frozen. It reports false if ctx is done first.
func (n *Node) waitThawed(ctx context.Context) bool {
	for {
		n.freezing.Lock()
		frozen := n.frozen
		n.freezing.Unlock()
		if frozen == nil {
			return ctx.Err() == nil
		}
		select {
		case <-frozen:
		case <-ctx.Done():
			return false
		}
	}
}

// SetHook replaces the hook for subsequent requests. A nil hook injects no faults.
func (n *Node) SetHook(hook Hook) { n.hook.Store(&hook) }

func (n *Node) decide(r Request) Action {
	if hook := *n.hook.Load(); hook != nil {
		return hook(r)
	}
	return Action{}
}

func (n *Node) count(command memd.CmdCode) { n.perCommand[command].Add(1) }

// Requests returns the number of requests with this command received since Start, whatever their result.
func (n *Node) Requests(command memd.CmdCode) uint64 { return n.perCommand[command].Load() }

// Documents returns the number of unexpired documents in all collections.
func (n *Node) Documents() int { return n.documents.count() }

// Flush removes all documents, like a bucket flush.
func (n *Node) Flush() {
	d := n.documents
	d.mu.Lock()
	defer d.mu.Unlock()
	d.flushed, d.byKey = d.byKey, map[documentKey]document{}
}

// Unflush brings back the documents removed by the last Flush, like a restore with Couchbase's own tools.
func (n *Node) Unflush() {
	d := n.documents
	d.mu.Lock()
	defer d.mu.Unlock()
	maps.Copy(d.byKey, d.flushed)
}

// KVPort returns the key/value port.
func (n *Node) KVPort() int { return n.options.KVPort }

// MgmtPort returns the port of the REST API.
func (n *Node) MgmtPort() int { return n.options.MgmtPort }

// ConnectionString returns the string for gocb.Connect.
func (n *Node) ConnectionString() string {
	return fmt.Sprintf("couchbase://%s:%d", loopback, n.options.KVPort)
}

// URL returns the connection string with the bucket. Use it as klatch's store setting.
func (n *Node) URL() string { return n.ConnectionString() + "/" + n.options.Bucket }
