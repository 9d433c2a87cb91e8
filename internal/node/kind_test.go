package node_test

import (
	"context"
	"encoding/json"
	"time"

	"klatch/internal/record"
	"klatch/proto"
	"klatch/store"
)

// This file fully defines a record kind that is unknown to the node. See TestNewKindNeedsNoWiring.

const kindTally proto.Kind = 'k'

type tally struct {
	Version proto.Version
	N       int
}

func (v tally) Versions() (version, changed proto.Version) { return v.Version, v.Version }
func (tally) Expired(time.Time) bool                       { return false }
func (tally) Size() int                                    { return 16 }

type tallies struct {
	*record.Table[tally]
	clock *proto.Clock
}

func newTallies(engine *record.Engine) tallies {
	decode := func(_ proto.Key, data []byte) (v tally, err error) {
		err = json.Unmarshal(data, &v)
		return v, err
	}
	return tallies{record.NewTable(engine, record.Kind[tally]{ID: kindTally, Decode: decode}), engine.Clock}
}

func (t tallies) increment(ctx context.Context, key proto.Key) error {
	_, err := t.Update(ctx, key, func(old tally) (*record.Write[tally], error) {
		next := tally{t.clock.Next(old.Version), old.N + 1}
		data, err := json.Marshal(next)
		return &record.Write[tally]{Value: next, Encoded: data, TTL: store.Forever}, err
	})
	return err
}
