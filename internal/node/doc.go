// Package node composes the components of a klatch node: the store stack (storage.go), the cluster (membership.go) and
// the services (services.go). It links no server: listeners are attached through the [Servers] interface.
//
// [Start] is the only constructor. Simulations use it too, and replace only the network and the clock, in the
// configuration, and the store driver. lifecycle.go explains in what order a node starts and stops.
package node
