package cluster

import "time"

// Delays returns the one-way latency to each live member by name, estimated as half the last heartbeat round-trip time.
func (c *Cluster) Delays() map[string]time.Duration {
	c.health.mu.Lock()
	defer c.health.mu.Unlock()
	delays := make(map[string]time.Duration, len(c.health.known))
	for sender, link := range c.health.known {
		if link.rtt > 0 && link.silent.IsZero() && link.replaced.IsZero() {
			delays[sender.Node] = link.rtt / 2
		}
	}
	return delays
}
