package node

import (
	"klatch/internal/clock"
	"klatch/internal/storage/rollback"
	"klatch/proto"
)

// The tests on the rig are in package node_test, because they import the public API. This file has the little that they
// need and a module cannot reach.

const MaxClockError = clock.Tolerance

var ValidConfig = valid

// Receive handles a notification as if a peer had sent it.
func (n *Node) Receive(from proto.Sender, item proto.Notification) { n.gate.Apply(from, item) }

// CheckCluster updates the problems now, rather than at the next interval.
func (n *Node) CheckCluster() { n.checkCluster() }

// HandleRollback acts as if the monitor had detected a rollback, and returns the number of rollbacks so far.
func (n *Node) HandleRollback() uint64 {
	n.rollbacks.handle(rollback.Event{Lost: n.now()})
	return n.rollbacks.count.Load()
}

// RaiseBarrier acts as if the cluster had lost a message.
func (n *Node) RaiseBarrier(reason string) { n.raiseBarrier(reason) }
