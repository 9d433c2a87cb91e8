package resp

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
)

// testTopology is a cluster whose nodes a test can change. The first one is the node under test.
type testTopology struct {
	mu    sync.Mutex
	nodes []Node
}

func newTestTopology() *testTopology {
	return &testTopology{nodes: []Node{
		{ID: "b", Address: "b:2", Ready: true},
		{ID: "a", Address: "a:1", Started: 2, Ready: true},
		{ID: "c", Address: "[fd00::3]:3", Started: 1, Ready: true},
	}}
}

func (tt *testTopology) attach(o *Options) {
	o.Topology = func() (Node, []Node) {
		tt.mu.Lock()
		defer tt.mu.Unlock()
		return tt.nodes[0], append([]Node(nil), tt.nodes[1:]...)
	}
}

func (tt *testTopology) set(i int, ready, draining bool) {
	tt.mu.Lock()
	defer tt.mu.Unlock()
	tt.nodes[i].Ready, tt.nodes[i].Draining = ready, draining
}

// bulkArray formats an array of strings for testClient.expect.
func bulkArray(texts ...string) string {
	reply := fmt.Sprint("*", len(texts))
	for _, text := range texts {
		reply += fmt.Sprintf(" | $%d | %s", len(text), text)
	}
	return reply
}

func masterReply(name, flags string) string {
	return bulkArray(strings.Fields("name " + name + " ip b port 2 runid b flags " + flags +
		" role-reported master config-epoch 0 num-slaves 0 num-other-sentinels 2 quorum 1")...)
}

func TestSentinelNamesReadyNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := newTestTopology()
		c := connect(t, start(t, "", nodes.attach))
		const query = "SENTINEL get-master-addr-by-name anything"
		c.expect(query, bulkArray("b", "2"))
		c.expect("sentinel master x; sentinel masters; sentinel slaves x; sentinel replicas x",
			masterReply("x", "master")+" | *1 | "+masterReply("mymaster", "master")+" | *0 | *0")

		nodes.set(0, false, true)
		c.expect(query, bulkArray("fd00::3", "3"))
		nodes.set(2, false, false)
		c.expect(query, bulkArray("a", "1"))
		nodes.set(1, false, true)
		c.expect(query, bulkArray("b", "2")) // the last node serves until it stops

		nodes.set(0, false, false)
		c.expect(query+"; sentinel master x", "-"+string(errNoMaster)+" | "+masterReply("x", "master,s_down"))
	})
}

func TestSentinelDefaultsToAddressOfConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := connect(t, start(t, ""))
		c.expect("sentinel get-master-addr-by-name x", bulkArray(Node{Address: c.net.RemoteAddr().String()}.hostPort()))
	})
}

func TestSentinelListsNodesOnlyAfterAuthentication(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := connect(t, start(t, "secret", newTestTopology().attach))
		c.expect("client setinfo lib-name redis-py; sentinel get-master-addr-by-name x; sentinel sentinels x",
			"+OK | "+bulkArray("b", "2")+" | *0")
		c.expect("client list; client", "-"+string(errNoAuth)+" | -"+string(errNoAuth))
		c.expect("auth secret; sentinel sentinels x", "+OK | *2 | "+
			bulkArray(strings.Fields("name a ip a port 1 runid a flags sentinel")...)+" | "+
			bulkArray(strings.Fields("name c ip fd00::3 port 3 runid c flags sentinel")...))
	})
}
