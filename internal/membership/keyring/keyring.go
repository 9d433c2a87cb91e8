package keyring

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"klatch/cluster"
	"klatch/internal/sys/secret"
)

// Peers sends requests to the members of the cluster.
type Peers interface {
	cluster.Peers
	Unseen() []string
}

var _ Peers = (*cluster.Cluster)(nil)

// Ring has the keys that encrypt this node's traffic.
type Ring interface {
	// SetKeys replaces the keys. The node encrypts with the first key, and can decrypt with each of them.
	SetKeys(keys [][]byte) error
}

var _ Ring = (*cluster.Cluster)(nil)

// Keeper stores the secrets for the next start of the node. The node uses the first secret.
type Keeper interface {
	Load() ([]secret.Secret, error)
	Save([]secret.Secret) error
}

var _ Keeper = secret.File("")

// Options configure a [Rotation]. All but Keeper and Restarting are required.
type Options struct {
	Secrets []secret.Secret // the secrets at the start of the node
	Ring    Ring
	Peers   Peers
	Keeper  Keeper // nil: the secrets are lost when the process ends
	// Restarting reports whether a part of the node has yet to restart with the current secrets. nil: none needs to.
	Restarting func() bool
}

// Rotation changes the secrets of the cluster. It also changes this node's secrets when another node requests it. It is
// safe for concurrent use.
type Rotation struct {
	opts Options

	changing sync.Mutex // held while this node makes a change on all nodes
	saving   sync.Mutex // held while the secrets and their file change

	mu      sync.Mutex // guards secrets; also held while the ring gets its keys, so that both always match
	secrets []secret.Secret
}

// New returns the Rotation of a node.
func New(opts Options) *Rotation { return &Rotation{opts: opts, secrets: opts.Secrets} }

// Secrets returns the secrets of this node. The node uses the first secret. Do not change the slice.
func (r *Rotation) Secrets() []secret.Secret {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.secrets
}

// Node lists the secrets of one node, by fingerprint.
type Node struct {
	Name    string   `json:"name"`
	Secrets []string `json:"secrets"`           // the secret in use comes first, then the others; null if not known
	Saved   []string `json:"saved"`             // the secrets that the node will have after a restart
	Problem string   `json:"problem,omitempty"` // an error or a warning about the secrets; empty if all is well
	// Restarting is set until the node's member of a cluster: store has restarted with these secrets.
	Restarting bool `json:"restarting,omitempty"`
}

var (
	listMethod   = cluster.Method[struct{}, report]{Name: "keyring.list"}
	changeMethod = cluster.Method[Change, changeReply]{Name: "keyring.change"} // coordinates a change on all nodes
	applyMethod  = cluster.Method[Change, report]{Name: "keyring.apply"}       // changes one node
)

const (
	// roundTimeout limits one round of requests to all nodes.
	roundTimeout = 3 * time.Second
	// changeTimeout limits a change, which takes two rounds.
	changeTimeout = 8 * time.Second
)

// List returns the secrets of all nodes of the cluster, sorted by name.
func (r *Rotation) List(ctx context.Context) []Node {
	return collect(ctx, r.opts.Peers, listMethod, struct{}{}).all()
}

// Change carries out one step on all nodes. It returns the secrets that the nodes have after the step. If a node failed
// to change or to save its secrets, the field Problem of this node has the error. If Change returns ErrInvalid or
// ErrRefused, no node has changed.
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

// changeReply is the result of a change, as nodes send it to each other.
type changeReply struct {
	Nodes   []Node `json:"nodes,omitempty"`
	Refused string `json:"refused,omitempty"`
}

// refusal is the text of an ErrRefused from another node.
type refusal string

// Error implements error.
func (r refusal) Error() string { return string(r) }

// Is makes errors.Is find ErrRefused.
func (r refusal) Is(target error) bool { return target == ErrRefused }

// coordinator returns the name of the node that all changes go through.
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

// change carries out a step on all nodes, unless guard refuses it.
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

// apply carries out a step on this node, and saves the secrets.
func (r *Rotation) apply(c Change) error {
	r.saving.Lock()
	defer r.saving.Unlock()
	secrets, err := r.applyInMemory(c)
	if err != nil {
		return err
	}
	if saved, err := r.saved(); err == nil && slices.Equal(saved, secrets) {
		return nil // the operator, or another node with the same file, has already saved them
	}
	if err := r.opts.Keeper.Save(secrets); err != nil {
		return fmt.Errorf("in use, but not saved: %w", err)
	}
	return nil
}

// applyInMemory changes the secrets in memory and the keys of the ring. It returns the new secrets.
func (r *Rotation) applyInMemory(c Change) ([]secret.Secret, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	secrets, err := c.apply(r.secrets)
	if err != nil {
		return nil, err
	}
	return secrets, r.set(secrets)
}

// set replaces the secrets in memory and the keys of the ring. The caller holds mu.
func (r *Rotation) set(secrets []secret.Secret) error {
	if err := r.opts.Ring.SetKeys(secret.GossipKeys(secrets)); err != nil {
		return err
	}
	r.secrets = secrets
	return nil
}

// Reload uses the secrets that an operator has written into the file of this node. It returns ErrRefused if the file lacks the
// secret that this node uses now, because the other nodes still use that one.
func (r *Rotation) Reload() error {
	r.saving.Lock()
	defer r.saving.Unlock()
	saved, err := r.saved()
	if err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case slices.Equal(saved, r.secrets):
		return nil
	case !slices.Contains(saved, r.secrets[0]):
		return fmt.Errorf("%w: the secret file lacks the secret %s, which this node uses: add it, or replace it on all nodes by klatch keyring", ErrRefused, r.secrets[0].Fingerprint())
	}
	return r.set(saved)
}

// saved returns the secrets that the node will have after a restart.
func (r *Rotation) saved() ([]secret.Secret, error) {
	if r.opts.Keeper == nil {
		return r.Secrets(), nil
	}
	return r.opts.Keeper.Load()
}

// report is the reply to listMethod and applyMethod.
type report struct {
	Node
	// Unseen are the members that this node no longer hears. After a restart, a node does not know which members were
	// missing before, so all nodes report their lists.
	Unseen []string `json:"unseen,omitempty"`
}

// localReport returns the report of this node. failed is the error of the step that was just applied, or nil.
func (r *Rotation) localReport(failed error) report {
	n := report{Node: Node{Secrets: secret.Fingerprints(r.Secrets())}, Unseen: r.opts.Peers.Unseen()}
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
		n.Problem = "its secret file has other secrets, or another order; after a restart, the node would use the secrets in the file"
	}
	return n
}

// view combines the reports of all live nodes.
type view struct {
	nodes  []Node   // the nodes that were asked
	unseen []string // the members that some node does not hear; they were not asked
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

// all returns all nodes of the cluster. Nodes that could not be asked come last.
func (v view) all() []Node {
	nodes := v.nodes
	for _, name := range v.unseen {
		nodes = append(nodes, Node{Name: name, Problem: "it is not heard"})
	}
	return nodes
}
