package couchbase

import (
	"context"
	"errors"
	"hash/crc32"
	"slices"
	"strconv"
	"strings"

	"github.com/couchbase/gocbcore/v10"

	"klatch/internal/clock"
)

const (
	// noServer marks a copy of a vBucket that no server holds.
	noServer = -1
	// probeKey begins the IDs of the documents that probes ask for. They never exist.
	probeKey = "klatch-probe/"
)

var errNoMap = errors.New("the cluster has sent no vBucket map")

// clusterMap says which servers hold each vBucket. It is immutable.
type clusterMap struct {
	source  gocbcore.ConfigSnapshot
	servers []string // the data service's addresses, as host:port
	// chains has for each vBucket the active server and then its replicas, as indexes into servers or noServer.
	chains [][]int
}

// readClusterMap returns the map by which gocb currently routes requests. It does no I/O.
func readClusterMap(agent *gocbcore.Agent) (clusterMap, error) {
	config, err := agent.ConfigSnapshot()
	if err != nil {
		return clusterMap{}, err
	}
	m := clusterMap{source: *config}
	for _, endpoint := range agent.MemdEps() {
		m.servers = append(m.servers, endpoint[strings.LastIndex(endpoint, "/")+1:])
	}
	if !m.isCurrent(agent) { // the servers may be those of the next revision
		return readClusterMap(agent)
	}
	vbuckets, _ := config.NumVbuckets() // both fail only if there is no map
	replicas, _ := config.NumReplicas()
	if vbuckets == 0 || len(m.servers) == 0 {
		return clusterMap{}, errNoMap
	}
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

// awaitClusterMap waits until gocb has received the first map.
func awaitClusterMap(ctx context.Context, agent *gocbcore.Agent) (clusterMap, error) {
	for {
		m, err := readClusterMap(agent)
		if err == nil || clock.Sleep(ctx, retryPause) != nil {
			return m, err
		}
	}
}

// isCurrent reports whether gocb still routes by this map.
func (m clusterMap) isCurrent(agent *gocbcore.Agent) bool {
	config, err := agent.ConfigSnapshot()
	return err == nil && *config == m.source
}

// vbucket returns the vBucket of a document, by the hash that all Couchbase clients use.
func (m clusterMap) vbucket(id string) uint16 {
	return uint16(crc32.ChecksumIEEE([]byte(id)) >> 16 & 0x7fff % uint32(len(m.chains)))
}

// isActive reports whether a server has the active copy of any vBucket.
func (m clusterMap) isActive(server int) bool {
	return slices.ContainsFunc(m.chains, func(chain []int) bool { return chain[0] == server })
}

// retires reports whether a server that was active in old no longer is, as after its failover.
func (m clusterMap) retires(old clusterMap) bool {
	for server, address := range old.servers {
		i := slices.Index(m.servers, address)
		if old.isActive(server) && (i < 0 || !m.isActive(i)) {
			return true
		}
	}
	return false
}

// keyOn returns the ID of a nonexistent document whose vBucket is active on the server, or false if none is.
func (m clusterMap) keyOn(server int) (string, bool) {
	if !m.isActive(server) {
		return "", false
	}
	for i := 0; ; i++ {
		if id := probeKey + strconv.Itoa(i); m.chains[m.vbucket(id)][0] == server {
			return id, true
		}
	}
}
