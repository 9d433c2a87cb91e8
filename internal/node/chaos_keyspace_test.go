package node

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"klatch/internal/keyspace"
	"klatch/internal/session"
	"klatch/internal/testkit/history"
	"klatch/proto"
)

// chaosRedisKeys lists the Redis keys of a run.
var chaosRedisKeys = []string{"key1", "key2", "key3", "key4", "key5", "key6"}

// redisWrites is shared by the Redis clients of a run.
type redisWrites struct {
	versions sync.Map // proto.Version by content, because a transaction does not return it
	// inFlight holds a node's name and a key during a write. A node would merge two such writes into one revision.
	inFlight sync.Map
}

// noteStored records the version of a Redis value that the store has accepted.
func (w *redisWrites) noteStored(key proto.Key, data []byte) {
	if key.Kind != keyspace.Kind {
		return
	}
	if v, err := keyspace.DecodeValue(data); err == nil {
		w.versions.Store(string(v.Members[0]), v.Version)
	}
}

// redisClient is a user who reads and writes Redis keys on random nodes.
type redisClient struct {
	*chaosClient
	writes *redisWrites
}

func (c *redisClient) run(until time.Time) {
	for time.Now().Before(until) {
		at, key := c.rig.nodes[c.rand.IntN(len(c.rig.nodes))], chaosRedisKeys[c.rand.IntN(len(chaosRedisKeys))]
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

func foundValue(v *keyspace.Value, err error) (history.Response, error) {
	if v == nil {
		return history.Response{Outcome: history.Absent}, err
	}
	return history.Response{Outcome: history.OK, Version: v.Version, Value: string(v.Members[0])}, err
}

func (c *redisClient) get(at *chaosNode, key string) {
	engine, o := at.running(), history.Operation{Key: key, Kind: history.Read, Level: history.Local}
	c.performOn(at, engine, o, func(ctx context.Context, _ *session.Manager) (history.Response, error) {
		return foundValue(engine.values.Get(ctx, 0, []byte(key)))
	})
}

// set writes a key if it has the version expect. If expect is zero, the write is blind, like that of SET.
func (c *redisClient) set(at *chaosNode, key string, expect proto.Version) {
	if _, busy := c.writes.inFlight.LoadOrStore(at.name+key, nil); busy {
		return
	}
	defer c.writes.inFlight.Delete(at.name + key)
	engine, o := at.running(), history.Operation{Key: key, Kind: history.Write, Expect: expect, Value: c.next()}
	if expect != 0 {
		o.Kind = history.CAS
	}
	value := &keyspace.Value{Type: keyspace.StringValue, Members: [][]byte{[]byte(o.Value)}}
	c.performOn(at, engine, o, func(ctx context.Context, _ *session.Manager) (history.Response, error) {
		current := expect
		err := engine.values.Do(ctx, func(u *keyspace.Txn) error {
			if u.Writing(true); expect == 0 {
				return u.Put(0, []byte(key), value)
			}
			old, err := foundValue(u.Get(0, []byte(key)))
			if current = old.Version; err != nil || current != expect {
				return err
			}
			return u.Set(0, []byte(key), value)
		})
		if current != expect {
			return history.Response{Outcome: history.Conflict, Version: current}, err
		}
		stored, _ := c.writes.versions.Load(o.Value)
		version, ok := stored.(proto.Version)
		if err == nil && !ok {
			c.rig.t.Errorf("found by comparison: the store never received the acknowledged write %s", o.Value)
		}
		return history.Response{Outcome: history.OK, Version: version}, err
	})
}

// finalRedisKeys is like finalDocuments, for the Redis keys.
func (r *rig) finalRedisKeys(final map[string]history.Final, givenUp map[string]bool) error {
	for _, key := range chaosRedisKeys {
		for _, n := range r.nodes {
			ctx, values := context.Background(), n.running().values
			served, err := foundValue(values.Get(ctx, 0, []byte(key)))
			var stored history.Response
			err = errors.Join(err, values.Do(ctx, func(u *keyspace.Txn) (err error) {
				u.Writing(true) // validates the read against the store
				stored, err = foundValue(u.Get(0, []byte(key)))
				return err
			}))
			if err != nil {
				return fmt.Errorf("reading %s at the end: %w", key, err)
			}
			if served.Version != stored.Version && !givenUp[key] {
				r.t.Errorf("found by comparison: at the end %s serves version %s of %s, the store has %s",
					n.name, served.Version, key, stored.Version)
			}
			final[key] = history.Final{Found: stored.Version != 0, Version: stored.Version, Value: stored.Value}
		}
	}
	return nil
}
