package embedded_test

import "testing"

func TestSingleNodePersistsRecords(t *testing.T) {
	c := newCluster(t)
	n := c.node("n1")
	c.seeds = nil
	n.open()
	n.put("a", "value")
	n.close()
	n.open()
	n.want("a", "value")
}
