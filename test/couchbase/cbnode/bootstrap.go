package cbnode

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/couchbase/gocbcore/v10/memd"
)

// features are the HELLO features that a server supports. Compression is not among them, so clients send uncompressed
// values.
var features = []memd.HelloFeature{
	memd.FeatureTCPNoDelay, memd.FeatureSeqNo, memd.FeatureXattr, memd.FeatureXerror, memd.FeatureSelectBucket,
	memd.FeatureUnorderedExec, memd.FeatureAltRequests, memd.FeatureSyncReplication, memd.FeatureCollections,
	memd.FeatureJSON,
}

// object is a JSON object.
type object = map[string]any

// reply is the result of a command.
type reply struct {
	status memd.StatusCode
	cas    uint64
	extras []byte
	value  []byte
	// resume is set instead if the command has to wait. It is called again after a pause.
	resume func() reply
}

func status(code memd.StatusCode) reply { return reply{status: code} }

// bootstrap handles connection setup commands. It refuses all others, for want of a bucket.
func (c *connection) bootstrap(p *memd.Packet) reply {
	c.cluster.mu.Lock()
	defer c.cluster.mu.Unlock()
	if c.certified && (p.Command == memd.CmdSASLListMechs || p.Command == memd.CmdSASLAuth) {
		return status(memd.StatusNotSupported)
	}
	switch p.Command {
	case memd.CmdHello:
		return c.hello(p)
	case memd.CmdGetErrorMap:
		return reply{value: errorMap()}
	case memd.CmdSASLListMechs:
		return reply{value: []byte("SCRAM-SHA512 SCRAM-SHA256 SCRAM-SHA1 PLAIN")}
	case memd.CmdSASLAuth:
		return c.saslAuth(p)
	case memd.CmdSASLStep:
		return c.saslStep(p)
	case memd.CmdSelectBucket:
		return c.selectBucket(p)
	case memd.CmdGetClusterConfig:
		if c.user == "" {
			return status(memd.StatusAccessError)
		}
		return reply{value: c.server.config(c.selected)}
	case memd.CmdNoop:
		return status(memd.StatusSuccess)
	}
	return status(memd.StatusNoBucket)
}

// hello enables the requested features that a server supports.
func (c *connection) hello(p *memd.Packet) reply {
	var agreed []byte
	for asked := range slices.Chunk(p.Value, 2) {
		if len(asked) != 2 {
			return status(memd.StatusInvalidArgs)
		}
		feature := memd.HelloFeature(binary.BigEndian.Uint16(asked))
		if !slices.Contains(features, feature) {
			continue
		}
		c.requests.EnableFeature(feature)
		agreed = append(agreed, asked...)
	}
	return reply{value: agreed}
}

func (c *connection) saslAuth(p *memd.Packet) reply {
	if string(p.Key) == "PLAIN" {
		c.cluster.notePassword()
		parts := bytes.Split(p.Value, []byte{0})
		if len(parts) != 3 || string(parts[2]) != c.cluster.passwordOf(string(parts[1])) {
			return status(memd.StatusAuthError)
		}
		c.user = string(parts[1])
		return status(memd.StatusSuccess)
	}
	newHash, known := scramHashes[string(p.Key)]
	if !known {
		return status(memd.StatusAuthError)
	}
	conversation, err := startScram(newHash, p.Value, c.cluster.passwordOf)
	if err != nil {
		return status(memd.StatusInvalidArgs)
	}
	c.scram = conversation
	return reply{status: memd.StatusAuthContinue, value: []byte(conversation.serverFirst)}
}

func (c *connection) saslStep(p *memd.Packet) reply {
	conversation := c.scram
	c.scram = nil
	if conversation == nil {
		return status(memd.StatusInvalidArgs)
	}
	proof, err := conversation.finish(p.Value)
	if err != nil {
		return status(memd.StatusAuthError)
	}
	c.user = conversation.user
	return reply{value: proof}
}

// selectBucket selects the bucket for this connection. Only a user who would have access learns that it is missing.
func (c *connection) selectBucket(p *memd.Packet) reply {
	other := string(p.Key) != bucketName
	switch {
	case c.cluster.privilegesOf(c.user) == 0, other && c.user != administrator:
		return status(memd.StatusAccessError)
	case other, c.server.phase == NoBucket:
		return status(memd.StatusKeyNotFound)
	}
	c.selected = true
	return status(memd.StatusSuccess)
}

// config returns the cluster map, optionally including the bucket.
func (s *Server) config(withBucket bool) []byte {
	if withBucket && s.pinnedConfig != nil {
		return s.pinnedConfig
	}
	c := s.cluster
	var nodes []object
	for _, member := range c.members {
		services := member.ports(cmp.Or(c.options.AdvertisedPort, member.kvPort))
		node := object{"hostname": loopback, "thisNode": member == s, "services": services}
		if alternate := c.options.AlternatePort; alternate != nil {
			ports := member.ports(alternate(member.kvPort))
			maps.DeleteFunc(ports, func(name string, _ any) bool { return slices.Contains(member.unmapped, name) })
			if len(ports) > 0 {
				node["alternateAddresses"] = object{"external": object{"hostname": loopback, "ports": ports}}
			}
		}
		nodes = append(nodes, node)
	}
	config := object{
		"rev": c.revision, "revEpoch": 1, "nodesExt": nodes,
		"clusterCapabilitiesVer": []int{1, 0}, "clusterCapabilities": object{},
	}
	if withBucket {
		maps.Copy(config, c.bucketConfig())
	}
	return mustJSON(config)
}

// ports returns the ports of one of the server's addresses in the cluster map.
func (s *Server) ports(kv int) object {
	ports := object{"kv": kv, "mgmt": s.mgmtPort}
	if s.cluster.options.TLS {
		ports["kvSSL"] = kv
		ports["mgmtSSL"] = s.mgmtPort
	}
	return ports
}

func (c *Cluster) bucketConfig() object {
	var nodes []object
	var addresses []string
	for _, member := range c.members {
		nodes = append(nodes, object{"hostname": member.MgmtAddress(), "ports": object{"direct": member.kvPort}})
		addresses = append(addresses, member.Address())
	}
	longest := 0
	for _, v := range c.vbuckets {
		longest = max(longest, len(v.chain))
	}
	chains := make([][]int, len(c.vbuckets))
	for id, v := range c.vbuckets {
		chains[id] = slices.Repeat([]int{-1}, longest) // the padding looks like missing copies, as on the real server
		for i, s := range v.chain {
			chains[id][i] = slices.Index(c.members, s)
		}
	}
	serverMap := object{
		"hashAlgorithm": "CRC", "numReplicas": c.options.Replicas, "serverList": addresses, "vBucketMap": chains,
	}
	if c.rebalancing {
		serverMap["vBucketMapForward"] = chains // no client routes by it
	}
	capabilities := []string{"collections", "durableWrite", "cccp", "cbhello", "nodesExt", "xattr"}
	if !c.options.Ephemeral {
		capabilities = append(capabilities, "couchapi")
		if !c.options.NoRangeScans {
			capabilities = append(capabilities, "rangeScan")
		}
	}
	return object{
		"name": bucketName, "uuid": c.bucketUUID, "nodeLocator": "vbucket", "nodes": nodes,
		"collectionsManifestUid": hexadecimal(c.manifest.uid()), "bucketCapabilities": capabilities,
		"vBucketServerMap": serverMap,
	}
}

// errorMap describes the status codes. Clients use it to decide which errors are retryable.
func errorMap() []byte {
	errors := object{}
	for code, attributes := range map[memd.StatusCode]string{
		memd.StatusKeyNotFound:            "item-only",
		memd.StatusKeyExists:              "item-only",
		memd.StatusTooBig:                 "item-only invalid-input",
		memd.StatusInvalidArgs:            "internal invalid-input",
		memd.StatusNotMyVBucket:           "fetch-config invalid-input",
		memd.StatusNoBucket:               "conn-state-invalidated",
		memd.StatusAuthError:              "conn-state-invalidated auth",
		memd.StatusAccessError:            "support",
		memd.StatusOutOfMemory:            "temp retry-later",
		memd.StatusBusy:                   "temp retry-now",
		memd.StatusTmpFail:                "temp retry-now",
		memd.StatusCollectionUnknown:      "invalid-input",
		memd.StatusDurabilityInvalidLevel: "invalid-input",
		memd.StatusDurabilityImpossible:   "item-only invalid-input",
		memd.StatusSyncWriteInProgress:    "item-only retry-later",
		memd.StatusSyncWriteAmbiguous:     "item-only",
	} {
		errors[fmt.Sprintf("%x", uint16(code))] = object{
			"name":  strings.ToUpper(strings.ReplaceAll(code.String(), " ", "_")),
			"desc":  code.String(),
			"attrs": strings.Fields(attributes),
		}
	}
	return mustJSON(object{"version": 1, "revision": 2, "errors": errors})
}

// mustJSON marshals v and panics on error.
func mustJSON(v any) []byte {
	text, err := json.Marshal(v)
	if err != nil {
		panic(err)
	}
	return text
}
