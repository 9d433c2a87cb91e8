package keyring

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"klatch/cluster"
	"klatch/internal/secret"
)

// Peers sends RPCs to cluster members.
type Peers interface {
	cluster.Peers
	UnreachableNodes() []string
}

// Ring holds the keys that encrypt this node's traffic.
type Ring interface {
	// SetKeys replaces the keys. The first key encrypts, and any of them can decrypt.
	SetKeys(keys [][]byte) error
}

// Keeper persists the secrets across restarts. The first secret is the primary.
type Keeper interface {
	Load() ([]secret.Secret, error)
	Save([]secret.Secret) error
}

// Options configure a [Rotation]. All fields except Keeper and Restarting are required.
type Options struct {
	Secrets []secret.Secret // initial secrets
	Ring    Ring
	Peers   Peers
	Keeper  Keeper // if nil, the secrets are not persisted
	// Restarting reports whether a component has yet to restart with the current secrets. It may be nil.
	Restarting func() bool
}

// Rotation coordinates cluster-wide secret changes, and applies those that other nodes request. It is safe for
// concurrent use.
type Rotation struct {
	opts Options

	changing sync.Mutex // held while this node coordinates a change
	saving   sync.Mutex // held while updating the secrets and their file

	mu      sync.Mutex // guards the fields below; held across Ring.SetKeys to keep it consistent with secrets
	secrets []secret.Secret
	removed map[string]bool // fingerprints of the secrets that were removed and not installed again
}

// New returns the Rotation of a node.
func New(opts Options) *Rotation {
	return &Rotation{opts: opts, secrets: opts.Secrets, removed: map[string]bool{}}
}

// Secrets returns this node's secrets, primary first. The caller must not modify the slice.
func (r *Rotation) Secrets() []secret.Secret {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.secrets
}

// Node lists the secrets of one node, by fingerprint.
type Node struct {
	Name    string   `json:"name"`
	Secrets []string `json:"secrets"`           // primary first; null if unknown
	Saved   []string `json:"saved"`             // the secrets that a restart would load
	Problem string   `json:"problem,omitempty"` // error or warning, if any
	// Restarting is set until the node's embedded store member has restarted with these secrets.
	Restarting bool `json:"restarting,omitempty"`
}

var (
	listMethod   = cluster.Method[struct{}, report]{Name: "keyring.list", AnyMember: true}
	changeMethod = cluster.Method[Change, changeReply]{Name: "keyring.change"} // coordinates a change on all nodes
	applyMethod  = cluster.Method[Change, report]{Name: "keyring.apply"}       // changes one node
)

const (
	// roundTimeout bounds one round of RPCs to all nodes.
	roundTimeout = 3 * time.Second
	// changeTimeout bounds a change, which takes two rounds.
	changeTimeout = 8 * time.Second
)

// List returns every node's secrets, sorted by node name.
func (r *Rotation) List(ctx context.Context) []Node {
	return collect(ctx, r.opts.Peers, listMethod, struct{}{}).all()
}

// Change applies one step on all nodes and returns their resulting secrets. A node that fails to apply or save the
// change reports the error in its Problem field. If Change returns ErrInvalid or ErrRefused, no node was changed.
func (r *Rotation) Change(ctx context.Context, c Change) ([]Node, error) {
	if err := c.check(); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	reply, err := cluster.Call(ctx, r.opts.Peers, r.coordinator(), changeMethod, c)
	if err != nil {
		return nil, err
	}
	if reply.Refused != "" {
		return nil, refusal(reply.Refused)
	}
	return reply.Nodes, nil
}

// changeReply is the reply to changeMethod.
type changeReply struct {
	Nodes   []Node `json:"nodes,omitempty"`
	Refused string `json:"refused,omitempty"`
}

// refusal is an ErrRefused received from another node.
type refusal string

// Error implements error.
func (r refusal) Error() string { return string(r) }

// Is reports whether target is ErrRefused.
func (r refusal) Is(target error) bool { return target == ErrRefused }

// coordinator returns the name of the node that serializes all changes.
func (r *Rotation) coordinator() string {
	members := r.opts.Peers.Members() // sorted by name
	return members[slices.IndexFunc(members, func(m cluster.Member) bool { return m.Alive })].Name
}

// Register adds the RPC handlers of r to mux.
func (r *Rotation) Register(mux *cluster.Mux) {
	cluster.Handle(mux, listMethod, func(context.Context, struct{}) (report, error) { return r.localReport(nil), nil })
	cluster.Handle(mux, applyMethod, func(_ context.Context, c Change) (report, error) {
		return r.localReport(r.apply(c)), nil
	})
	cluster.Handle(mux, changeMethod, func(ctx context.Context, c Change) (changeReply, error) {
		return r.change(ctx, c), nil
	})
}

// change applies a step on all nodes, unless guard refuses it.
func (r *Rotation) change(ctx context.Context, c Change) changeReply {
	r.changing.Lock()
	defer r.changing.Unlock()
	view := collect(ctx, r.opts.Peers, listMethod, struct{}{})
	var err error
	if c.Step != Install {
		c.Fingerprint, err = resolveFingerprint(c.Fingerprint, view.nodes)
	}
	if err == nil {
		err = c.guard(view.nodes, view.unseen)
	}
	if err != nil {
		return changeReply{Refused: err.Error()}
	}
	return changeReply{Nodes: collect(ctx, r.opts.Peers, applyMethod, c).all()}
}

// apply applies a step locally and persists the secrets.
func (r *Rotation) apply(c Change) error {
	r.saving.Lock()
	defer r.saving.Unlock()
	if fixed, ok := r.opts.Keeper.(secret.Variable); ok { // nodes that start later could not join
		return fixed.Save(nil)
	}
	secrets, err := c.apply(r.Secrets())
	if err == nil {
		err = r.set(secrets)
	}
	if err != nil {
		return err
	}
	r.noteRemoval(c)
	if saved, err := r.saved(); err == nil && slices.Equal(saved, secrets) {
		return nil // already saved by the operator, or by a node that shares the file
	}
	if err := r.opts.Keeper.Save(secrets); err != nil {
		return fmt.Errorf("in use, but not saved: %w", err)
	}
	return nil
}

// noteRemoval updates the set of removed secrets after a step.
func (r *Rotation) noteRemoval(c Change) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if c.Step == Remove {
		r.removed[c.Fingerprint] = true
	}
	for _, s := range r.secrets {
		delete(r.removed, s.Fingerprint())
	}
}

// CheckRemoved returns [ErrRemoved] if a rotation has removed one of the secrets since this node started.
func (r *Rotation) CheckRemoved(secrets []secret.Secret) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, s := range secrets {
		if r.removed[s.Fingerprint()] {
			return fmt.Errorf("%w: %s", ErrRemoved, s.Fingerprint())
		}
	}
	return nil
}

// set replaces the in-memory secrets and the ring's keys. The caller must hold saving.
func (r *Rotation) set(secrets []secret.Secret) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := r.opts.Ring.SetKeys(secret.GossipKeys(secrets)); err != nil {
		return err
	}
	r.secrets = secrets
	return nil
}

// Reload rereads this node's secret file after an operator has edited it. It returns ErrRefused if the file lacks the
// current primary secret, which the other nodes still use.
func (r *Rotation) Reload() error {
	r.saving.Lock()
	defer r.saving.Unlock()
	saved, err := r.saved()
	if err != nil {
		return err
	}
	switch secrets := r.Secrets(); {
	case slices.Equal(saved, secrets):
		return nil
	case !slices.Contains(saved, secrets[0]):
		return fmt.Errorf("%w: the secret file lacks the secret %s, which this node uses: add it, "+
			"or replace it on all nodes with klatch keyring", ErrRefused, secrets[0].Fingerprint())
	}
	return r.set(saved)
}

// Follow replaces this node's secrets with the result of load, which receives the current ones. No rotation step runs
// in between, so a step is never undone by an earlier read.
func (r *Rotation) Follow(load func(own []secret.Secret) ([]secret.Secret, error)) error {
	r.saving.Lock()
	defer r.saving.Unlock()
	secrets, err := load(r.Secrets())
	if err != nil || slices.Equal(secrets, r.Secrets()) {
		return err
	}
	return r.set(secrets)
}

// saved returns the secrets that a restart would load.
func (r *Rotation) saved() ([]secret.Secret, error) {
	if r.opts.Keeper == nil {
		return r.Secrets(), nil
	}
	return r.opts.Keeper.Load()
}

// report is the reply to listMethod and applyMethod.
type report struct {
	Node
	// Unseen lists the members that this node cannot reach. Every node reports its own list, because a restarted node
	// does not know which members were already missing.
	Unseen []string `json:"unseen,omitempty"`
}

// localReport returns the report of this node. failed is the error of the step that was just applied, or nil.
func (r *Rotation) localReport(failed error) report {
	n := report{Node: Node{Secrets: secret.Fingerprints(r.Secrets())}, Unseen: r.opts.Peers.UnreachableNodes()}
	n.Restarting = r.opts.Restarting != nil && r.opts.Restarting()
	saved, err := r.saved()
	if err == nil {
		n.Saved = secret.Fingerprints(saved)
	}
	switch {
	case failed != nil:
		n.Problem = failed.Error()
	case err != nil:
		n.Problem = err.Error()
	case !slices.Equal(n.Secrets, n.Saved):
		n.Problem = "its secret file has other secrets, or another order; after a restart, " +
			"the node would use the secrets in the file"
	}
	return n
}

// view combines the reports of all live nodes.
type view struct {
	nodes  []Node   // the nodes that were queried
	unseen []string // members unreachable from some node; not queried
}

// collect calls a method on all live nodes, and combines their reports.
func collect[Req any](ctx context.Context, peers Peers, method cluster.Method[Req, report], req Req) (v view) {
	ctx, cancel := context.WithTimeout(ctx, roundTimeout)
	defer cancel()
	for _, result := range cluster.CallAll(ctx, peers, method, req) {
		node := result.Value.Node
		node.Name = result.Member
		if result.Err != nil {
			node.Problem = result.Err.Error()
		}
		v.nodes = append(v.nodes, node)
		v.unseen = append(v.unseen, result.Value.Unseen...)
	}
	v.unseen = slices.DeleteFunc(v.unseen, func(name string) bool {
		return slices.ContainsFunc(v.nodes, func(n Node) bool { return n.Name == name })
	})
	slices.Sort(v.unseen)
	v.unseen = slices.Compact(v.unseen)
	return v
}

// all returns every node in the cluster, with the unreachable ones last.
func (v view) all() []Node {
	nodes := v.nodes
	for _, name := range v.unseen {
		nodes = append(nodes, Node{Name: name, Problem: "unreachable"})
	}
	return nodes
}
