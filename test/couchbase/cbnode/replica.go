package cbnode

import "maps"

// Replicate snapshots the documents, like a replica that then stops replicating. The returned function promotes it:
// later writes are lost, the vBuckets get a new UUID, and all connections are closed.
func (n *Node) Replicate() (failOver func()) {
	d := n.documents
	d.mu.Lock()
	defer d.mu.Unlock()
	byKey, sequence := maps.Clone(d.byKey), d.sequence
	return func() {
		d.mu.Lock()
		d.byKey, d.sequence = maps.Clone(byKey), sequence
		n.vbucketUUID.Add(1)
		d.mu.Unlock()
		n.Disconnect()
	}
}
