//go:build nogossip

package node

// gossip is disabled in this build to measure its overhead. Nodes may serve stale entries indefinitely, so release
// builds never set this build tag.
const gossip = false
