package couchbase

import (
	"context"
	"encoding/json"
	"errors"
	"hash/crc32"
	"slices"
	"strconv"
	"strings"

	"github.com/couchbase/gocbcore/v10"
	"github.com/couchbase/gocbcore/v10/memd"

	"klatch/internal/clock"
	"klatch/store/couchbase/internal/direct"
)

const (
	// noServer marks a copy of a vBucket that no server holds.
	noServer = -1
	// probeKey begins the IDs of the documents that probes ask for. They never exist, except during
	// [Store.checkMaxTTL].
	probeKey = "klatch-probe/"
)

var errNoMap = errors.New("the cluster has sent no vBucket map")

// clusterMap says which servers hold each vBucket. It is immutable.
type clusterMap struct {
	source  gocbcore.ConfigSnapshot
	servers []string // the data service's addresses, as host:port
	// chains has for each vBucket the active server and then its replicas, as indexes into servers or noServer.
	chains  [][]int
	holders []int // the servers that are in any chain
	// lacksServers is set if gocb has left out a server that holds data, because that has no alternate address.
	lacksServers bool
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
	vbuckets, _ := config.NumVbuckets() // fails only if there is no map
	if vbuckets == 0 || len(m.servers) == 0 {
		return clusterMap{}, errNoMap
	}
	for vbucket := range vbuckets {
		m.chains = append(m.chains, m.readChain(uint16(vbucket)))
	}
	for server := range m.servers {
		if slices.ContainsFunc(m.chains, func(chain []int) bool { return slices.Contains(chain, server) }) {
			m.holders = append(m.holders, server)
		}
	}
	return m, nil
}

// readChain returns all slots of a chain. The bucket's number of replicas applies only after the next rebalance.
func (m *clusterMap) readChain(vbucket uint16) (chain []int) {
	for {
		server, err := m.source.VbucketToServer(vbucket, uint32(len(chain)))
		if err != nil && len(chain) > 0 {
			return chain
		}
		if server >= len(m.servers) {
			m.lacksServers = true
		}
		if err != nil || server < 0 || server >= len(m.servers) {
			server = noServer
		}
		chain = append(chain, server)
	}
}

// serverConfig is one server's view of the cluster map, as far as gocb does not reveal it.
type serverConfig struct {
	UUID                   string // of the bucket
	Rev                    int64
	CollectionsManifestUID string
	VBucketServerMap       struct {
		VBucketMapForward json.RawMessage // present during a rebalance
	}
	NodesExt []struct {
		Hostname           string // may be empty on a single server
		AlternateAddresses struct {
			External struct {
				Hostname string
				Ports    map[string]int // by service; nil if they are the server's own
			}
		}
	}
}

func readConfig(ctx context.Context, conn *direct.Conn) (config serverConfig, err error) {
	err = readJSON(ctx, conn, memd.CmdGetClusterConfig, &config)
	return config, err
}

// awaitRevision waits until gocb has a map with at least this revision.
func awaitRevision(ctx context.Context, agent *gocbcore.Agent, revision int64) error {
	for {
		config, err := agent.ConfigSnapshot()
		if err != nil || config.RevID() >= revision {
			return err
		}
		if clock.Sleep(ctx, retryPause) != nil {
			return errOutdatedMap
		}
	}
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
	return m.keyIn(probeKey, func(chain []int) bool { return chain[0] == server })
}

// keyIn returns a document ID with the prefix whose chain matches, or false if none does.
func (m clusterMap) keyIn(prefix string, matches func(chain []int) bool) (string, bool) {
	if !slices.ContainsFunc(m.chains, matches) {
		return "", false
	}
	for i := 0; ; i++ {
		if id := prefix + strconv.Itoa(i); matches(m.chains[m.vbucket(id)]) {
			return id, true
		}
	}
}

// majority returns how many of the slots make a majority. A durable write needs that many copies. Empty slots count, so
// with one replica it needs both copies, also after a failover.
func majority(slots []int) int { return len(slots)/2 + 1 }

// trim returns a chain without the empty slots at its end.
func trim(chain []int) []int {
	for len(chain) > 1 && chain[len(chain)-1] == noServer {
		chain = chain[:len(chain)-1]
	}
	return chain
}

// isShort reports whether a chain's empty slots rule out durable writes, unless they are padding. While a rebalance
// changes the number of replicas, the map pads all chains to the same length. Only the active server can tell that from
// the copies that a failover has removed.
func isShort(chain []int) bool {
	copies := len(trim(chain))
	return copies < majority(chain) || copies <= maxCopies && len(chain) > maxCopies
}
