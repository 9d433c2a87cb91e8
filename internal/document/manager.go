package document

import (
	"cmp"
	"fmt"

	"klatch/cluster"
	"klatch/internal/record"
	"klatch/internal/sys/clock"
	"klatch/internal/sys/task"
	"klatch/proto"
)

// Options configure a [Manager]. Records and Tenant are required.
type Options struct {
	Records *record.Engine
	Tenant  string
	// Peers carries the requests to end read leases. Default: this node is alone.
	Peers    cluster.Caller
	MaxBytes int // size limit of one body. Default 1 MiB
}

// Manager keeps the documents of one tenant on one node. It is safe for concurrent use.
type Manager struct {
	opts Options
	*shared
}

// shared has the parts that the managers of all tenants on one node use together.
type shared struct {
	records *record.Engine
	table   *record.Table[*revision]

	deadlines clock.Deadlines[name] // expiry times of the documents that this node has written
	working   chan struct{}         // limits how many tasks run at the same time
	tasks     task.Group            // the tasks that replace expired documents, or get read leases
}

// name identifies a document of any tenant.
type name struct{ tenant, id string }

// maxWorking is how many expired documents a node replaces by tombstones at the same time. Any other expired document is replaced
// when it is next read.
const maxWorking = 256

// New returns a manager. Call Close when you no longer need it.
func New(opts Options) (*Manager, error) {
	if opts.Records == nil || opts.Tenant == "" {
		return nil, fmt.Errorf("%w: Records and Tenant are required", ErrInvalid)
	}
	opts.MaxBytes = cmp.Or(opts.MaxBytes, 1<<20)
	m := &Manager{opts, &shared{records: opts.Records, working: make(chan struct{}, maxWorking)}}
	m.table = record.NewTable(m.records, record.Kind[*revision]{
		ID: proto.KindDocument, Decode: decode, Corrupt: corrupt, Tombstones: true,
	})
	return m, nil
}

// Tenant returns a manager for another tenant. Both managers share their memory and background tasks, and closing m closes both.
// name is the storage space of the tenant. If maxBytes is zero, the size limit of m applies.
func (m *Manager) Tenant(name string, maxBytes int) *Manager {
	other := *m
	other.opts.Tenant, other.opts.MaxBytes = name, cmp.Or(maxBytes, m.opts.MaxBytes)
	return &other
}

// Close stops the background tasks of the managers of all tenants.
func (m *Manager) Close() {
	m.deadlines.Close()
	m.tasks.Close()
}

// Operation returns an operation of this tenant. All parts of the key together identify it. See [record.NewOperation] for answer.
func (m *Manager) Operation(answer func(result any) *proto.Operation, key ...string) *record.Operation {
	return record.NewOperation(m.records.Store, proto.OperationKey(m.opts.Tenant, key...), answer)
}

// MaxBytes returns the size limit of one body.
func (m *Manager) MaxBytes() int { return m.opts.MaxBytes }

func (m *Manager) key(id string) proto.Key {
	return proto.NewKey(m.opts.Tenant, proto.KindDocument, id)
}

func decode(_ proto.Key, data []byte) (*revision, error) {
	document, err := proto.DecodeDocument(data)
	return &revision{record: document, size: len(data)}, err
}

func corrupt(err error) (*revision, error) {
	return &revision{record: &proto.Document{}, corrupt: fmt.Errorf("%w: %w", ErrCorrupt, err)}, nil
}
