package netsim

// Counts has the totals of all nodes. Bytes are payload only. On a real network, each packet has 28 more bytes for its IPv4
// and UDP headers.
type Counts struct {
	// PacketsSent and PacketBytesSent count each packet once, even if the packet was lost or duplicated.
	PacketsSent, PacketBytesSent uint64
	// PacketsReceived and PacketBytesReceived count the packets that arrived at the nodes, including duplicates.
	PacketsReceived, PacketBytesReceived uint64
	// PacketsLost counts the packets that the network lost, including duplicates.
	PacketsLost uint64
	// PacketsDuplicated counts the packets that the network duplicated.
	PacketsDuplicated uint64
	// PacketsDropped counts the packets that arrived while the backlog of their node was full.
	PacketsDropped uint64

	// StreamsDialled counts the attempts to open a stream.
	StreamsDialled uint64
	// StreamBytesSent counts each byte once, even if the network had to send the byte again.
	StreamBytesSent uint64
	// StreamBytesReceived counts the bytes that arrived, even if the node has not read them.
	StreamBytesReceived uint64
}

// Counts returns the counts so far.
func (n *Network) Counts() Counts {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.counts
}
