// Package events streams session and document changes to clients. A client can subscribe on any node. It receives each
// event once, and the events of each record in order.
//
// Every node numbers its own events consecutively and broadcasts them. Each node's [Log] orders them before delivery:
// events from one sender are released in sequence, and an event also waits for its record's previous event, which may
// come from another node. Where the two orders conflict, that of the record wins.
//
// A subscriber's position is a vector of the last event number from each sender. Event IDs encode the position, so a
// client can resume on any node that still retains the later events.
//
// If events may have been missed, because messages were lost or the ID is too old, the subscriber receives a reset. The
// client must then reread the records it is watching; the stream is complete from that point on.
package events
