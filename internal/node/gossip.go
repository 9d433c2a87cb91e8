//go:build !nogossip

package node

// gossip reports whether nodes broadcast their changes. It is false only in a test build; see gossip_off.go.
const gossip = true
