package node_test

import (
	"context"
	"errors"
	"time"

	"klatch/internal/record"
	"klatch/proto"
	"klatch/store"
)

// This file defines a kind as a module would. It uses what no kind of the core does: negative caching, and the bulk
// partition of the near cache. The rig adds it to each node.

const kindRegister proto.Kind = 'r'

func init() {
	proto.Register(kindRegister, proto.KindInfo{
		Name: "register", Partition: proto.BulkPartition,
		Decode: func(_ proto.Key, data []byte) (any, error) { return proto.DecodeDocument(data) },
	})
}

// register borrows the format of a document. It is absent or a tombstone if its body is empty.
type register struct{ proto.Document }

func (r register) Versions() (version, changed proto.Version) { return r.Version, r.Version }
func (register) Expired(time.Time) bool                       { return false }
func (r register) Size() int                                  { return len(r.Body) }
func (r register) Writes() []proto.Write                      { return r.Document.Writes }

type registers struct {
	table  *record.Table[register]
	engine *record.Engine
}

func newRegisters(engine *record.Engine) registers {
	table := record.NewTable(engine, record.Kind[register]{
		ID: kindRegister,
		Decode: func(_ proto.Key, data []byte) (register, error) {
			d, err := proto.DecodeDocument(data)
			if err != nil {
				return register{}, err
			}
			return register{*d}, nil
		},
		Missing:    func() register { return register{} },
		Replicable: func(proto.Key, register) bool { return true },
	})
	return registers{table, engine}
}

func registerKey(name string) proto.Key { return proto.NewKey(proto.DefaultTenant, kindRegister, name) }

func (r registers) get(ctx context.Context, name string, level record.Level) (register, error) {
	entry, err := r.table.Get(ctx, registerKey(name), record.Want{Level: level})
	if errors.Is(err, store.ErrNotFound) {
		return register{}, nil
	}
	if err != nil {
		return register{}, err
	}
	return entry.Value, nil
}

func (r registers) set(ctx context.Context, name, value string) error {
	return second(r.swap(ctx, name, value, 0))
}

var errOtherVersion = errors.New("the register has another version")

// swap writes a register if expect is zero or its version. It returns the new version or, with errOtherVersion, the
// current one.
func (r registers) swap(ctx context.Context, name, value string, expect proto.Version) (proto.Version, error) {
	var version proto.Version
	_, err := r.table.Update(ctx, registerKey(name), func(next register) (*record.Write[register], error) {
		version = next.Version
		if expect != 0 && version != expect {
			return nil, errOtherVersion
		}
		version = r.engine.Clock.Next(version)
		next.Body = []byte(value)
		next.Stamp(version, r.engine.Writer)
		return &record.Write[register]{Value: next, Encoded: next.Encode(), TTL: 24 * time.Hour}, nil
	})
	return version, err
}
