package couchbase

import (
	"strings"

	"github.com/couchbase/gocbcore/v10"
)

// noServer marks a copy of a vBucket that no server holds.
const noServer = -1

// clusterMap says which servers hold each vBucket. It is immutable.
type clusterMap struct {
	// servers are the data service's addresses as host:port. They are the seeds until a server has sent a map.
	servers []string
	// chains has for each vBucket the active server and then its replicas, as indexes into servers or noServer. It is
	// empty until a server has sent a map.
	chains [][]int
}

// readClusterMap returns the map by which gocb currently routes requests. It does no I/O.
func readClusterMap(agent *gocbcore.Agent) (clusterMap, error) {
	for {
		config, err := agent.ConfigSnapshot()
		if err != nil {
			return clusterMap{}, err
		}
		var m clusterMap
		for _, endpoint := range agent.MemdEps() {
			m.servers = append(m.servers, endpoint[strings.LastIndex(endpoint, "/")+1:])
		}
		if again, err := agent.ConfigSnapshot(); err != nil || *again != *config {
			continue // the servers may be those of another revision
		}
		vbuckets, _ := config.NumVbuckets() // both fail only if there is no map yet
		replicas, _ := config.NumReplicas()
		for vbucket := range vbuckets {
			chain := make([]int, 1+replicas)
			for i := range chain {
				chain[i], err = config.VbucketToServer(uint16(vbucket), uint32(i))
				if err != nil || chain[i] < 0 || chain[i] >= len(m.servers) {
					chain[i] = noServer
				}
			}
			m.chains = append(m.chains, chain)
		}
		return m, nil
	}
}

// clusterMap returns the current map, or errConnecting.
func (s *Store) clusterMap() (clusterMap, error) {
	collection := s.collection.Load()
	if collection == nil {
		return clusterMap{}, errConnecting
	}
	agent, err := collection.Bucket().Internal().IORouter()
	if err != nil {
		return clusterMap{}, err
	}
	return readClusterMap(agent)
}
