package node_test

import (
	"context"
	"errors"
	"fmt"
	"time"

	"klatch/internal/record"
	"klatch/internal/sessiondb"
	"klatch/internal/testkit/history"
	"klatch/proto"
)

// chaosRegisters lists the registers of a run.
var chaosRegisters = []string{"key1", "key2", "key3", "key4", "key5", "key6"}

// registerClient is a user who reads and writes registers on random nodes.
type registerClient struct{ *chaosClient }

func (c *registerClient) run(until time.Time) {
	for time.Now().Before(until) {
		at, key := c.rig.nodes[c.rand.IntN(len(c.rig.nodes))], chaosRegisters[c.rand.IntN(len(chaosRegisters))]
		switch dice := c.rand.IntN(100); {
		case dice < 15:
			c.set(at, key, 0)
		case dice < 30:
			c.set(at, key, c.tokens[key])
		default:
			c.get(at, key)
		}
		time.Sleep(time.Duration(c.rand.Int64N(int64(60 * time.Millisecond))))
	}
}

func foundValue(v register, err error) (history.Response, error) {
	if v.Version == 0 {
		return history.Response{Outcome: history.Absent}, err
	}
	return history.Response{Outcome: history.OK, Version: v.Version, Value: string(v.Body)}, err
}

func (c *registerClient) get(at *machine, key string) {
	engine, o := at.running(), history.Operation{Key: key, Kind: history.Read, Level: history.Local}
	c.performOn(at, engine, o, func(ctx context.Context, _ *sessiondb.Manager) (history.Response, error) {
		return foundValue(engine.registers.get(ctx, key, record.Local))
	})
}

// set writes a key if it has the version expect. If expect is zero, the write is blind.
func (c *registerClient) set(at *machine, key string, expect proto.Version) {
	engine, o := at.running(), history.Operation{Key: key, Kind: history.Write, Expect: expect, Value: c.next()}
	if expect != 0 {
		o.Kind = history.CAS
	}
	c.performOn(at, engine, o, func(ctx context.Context, _ *sessiondb.Manager) (history.Response, error) {
		version, err := engine.registers.swap(ctx, key, o.Value, expect)
		if errors.Is(err, errOtherVersion) {
			return history.Response{Outcome: history.Conflict, Version: version}, nil
		}
		return history.Response{Outcome: history.OK, Version: version}, err
	})
}

// finalRegisters is like finalDocuments, for the registers.
func (r *rig) finalRegisters(final map[string]history.Final) error {
	for _, key := range chaosRegisters {
		for _, n := range r.nodes {
			served, err := foundValue(n.running().registers.get(context.Background(), key, record.Local))
			stored, err2 := foundValue(n.running().registers.get(context.Background(), key, record.Latest))
			if err := errors.Join(err, err2); err != nil {
				return fmt.Errorf("reading %s at the end: %w", key, err)
			}
			if served.Version != stored.Version {
				r.t.Errorf("found by comparison: at the end %s serves version %s of %s, the store has %s",
					n.name, served.Version, key, stored.Version)
			}
			final[key] = history.Final{Found: stored.Version != 0, Version: stored.Version, Value: stored.Value}
		}
	}
	return nil
}
