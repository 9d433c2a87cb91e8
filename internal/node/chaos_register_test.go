package node_test

import (
	"context"
	"errors"

	"klatch/internal/record"
	"klatch/internal/testkit/history"
	"klatch/proto"
)

// chaosRegisters lists the registers of a run.
var chaosRegisters = []string{"key1", "key2", "key3", "key4", "key5", "key6"}

// registerClient is a user who reads and writes registers on random nodes.
type registerClient struct{ *chaosClient }

func (c *registerClient) step() {
	at, key := c.anyNode(), pick(c.rand, chaosRegisters...)
	switch dice := c.rand.IntN(100); {
	case dice < 15:
		c.set(at, key, 0)
	case dice < 30:
		c.set(at, key, c.tokens[key])
	default:
		c.get(at, key)
	}
}

func foundValue(v register, err error) (history.Response, error) {
	if v.Version == 0 {
		return history.Response{Outcome: history.Absent}, err
	}
	return history.Response{Outcome: history.OK, Version: v.Version, Value: string(v.Body)}, err
}

func (c *registerClient) get(at *machine, key string) {
	o := history.Operation{Key: key, Kind: history.Read, Level: history.Local}
	c.perform(at, o, func(ctx context.Context, p *process) (history.Response, error) {
		return foundValue(p.registers.get(ctx, key, record.Local))
	})
}

// set writes a key if it has the version expect. If expect is zero, the write is blind.
func (c *registerClient) set(at *machine, key string, expect proto.Version) {
	o := history.Operation{Key: key, Kind: history.Write, Expect: expect, Value: c.next()}
	if expect != 0 {
		o.Kind = history.CAS
	}
	c.perform(at, o, func(ctx context.Context, p *process) (history.Response, error) {
		version, err := p.registers.swap(ctx, key, o.Value, expect)
		if errors.Is(err, errOtherVersion) {
			return history.Response{Outcome: history.Conflict, Version: version}, nil
		}
		return history.Response{Outcome: history.OK, Version: version}, err
	})
}

func finalRegister(key string) finalReader {
	return func(p *process, level string) (history.Final, error) {
		parsed, err := record.ParseLevel(level)
		if err != nil {
			return history.Final{}, err
		}
		return finalOf(foundValue(p.registers.get(context.Background(), key, parsed)))
	}
}
