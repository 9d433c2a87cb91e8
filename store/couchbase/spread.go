package couchbase

import (
	"strconv"

	"klatch/proto"
)

// Spread implements store.Sharded.
func (s *Store) Spread(key proto.Key) []proto.Key {
	c, err := s.connected()
	if err != nil {
		return nil
	}
	t := c.servers.topology()
	var keys []proto.Key
	for server := range t.servers {
		if !t.isActive(server) {
			continue
		}
		for i := 0; ; i++ {
			candidate := key
			candidate.ID += "-" + strconv.Itoa(i)
			if t.chains[t.vbucket(candidate.Wire())][0] == server {
				keys = append(keys, candidate)
				break
			}
		}
	}
	return keys
}
