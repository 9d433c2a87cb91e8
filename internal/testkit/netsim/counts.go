package netsim

// Counts holds network-wide totals. Byte counts cover only the payload; IPv4 and UDP headers would add 28 bytes per
// packet.
type Counts struct {
	// PacketsSent and PacketBytesSent count each packet once, even if the packet was lost or duplicated.
	PacketsSent, PacketBytesSent uint64
	// PacketsReceived and PacketBytesReceived count delivered packets, including duplicates.
	PacketsReceived, PacketBytesReceived uint64
	// PacketsLost counts packets lost in transit, including duplicates.
	PacketsLost uint64
	// PacketsDuplicated counts packets duplicated in transit.
	PacketsDuplicated uint64
	// PacketsDropped counts packets that arrived at a full backlog.
	PacketsDropped uint64

	// StreamsDialled counts dial attempts.
	StreamsDialled uint64
	// SegmentsSent and StreamBytesSent count data, without retransmissions and acknowledgements.
	SegmentsSent, StreamBytesSent uint64
	// StreamBytesReceived counts delivered bytes, whether or not they have been read.
	StreamBytesReceived uint64
}

// Counts returns a snapshot of the counters.
func (n *Network) Counts() Counts {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.counts
}
