package cluster

import "errors"

var (
	// ErrInvalid is returned by [New], [Cluster.Start] and [Listen] for invalid options.
	ErrInvalid = errors.New("invalid cluster options")

	// ErrAdvertise is returned by [Listen] if it cannot determine an address to advertise. The message names the
	// option to set.
	ErrAdvertise = errors.New("no address to advertise")

	// ErrUnreachable is returned by [Cluster.Join] if an address does not resolve or respond, and by [Call] if the
	// member is unreachable.
	ErrUnreachable = errors.New("not reachable")

	// ErrSelf is returned by [Cluster.Join] for this node's own address.
	ErrSelf = errors.New("this is the address of the node itself")

	// ErrOtherCluster is returned by [Cluster.Join] if the remote node closes the connection without replying, usually
	// because of a cluster label mismatch. The remote node logs the label it received.
	ErrOtherCluster = errors.New("the node there closed the connection; usually its --cluster differs, " +
		"or that is not its gossip port")

	// ErrOtherKey is returned by [Cluster.Join] if the two nodes have no gossip key in common.
	ErrOtherKey = errors.New("the node there has a different secret")

	// ErrOtherRelease is returned by [Cluster.Join] if the two nodes have no protocol version in common.
	ErrOtherRelease = errors.New("the releases of the two nodes have no protocol version in common")

	// ErrRefused is returned by [Call] if the member replies with an error.
	ErrRefused = errors.New("the member refused")

	// ErrBusy is returned by [Call], together with ErrRefused, if the member is serving too many requests. Retry after
	// a few milliseconds.
	ErrBusy = errors.New("busy: too many requests at once")

	// ErrUnknownMethod is returned by [Call], together with ErrRefused, if the member has no handler for the method.
	ErrUnknownMethod = errors.New("unknown method")

	// ErrAlive is returned by [Cluster.RemoveMember] if the node is a live member.
	ErrAlive = errors.New("the node is alive")

	// ErrNotMissed is returned by [Cluster.RemoveMember] if no member knows of a failed node with that name.
	ErrNotMissed = errors.New("no failed node has that name")

	errNotKlatch = errors.New("its name is not the name of a klatch node")

	// ErrClosed is returned by calls after Close or Leave.
	ErrClosed = errors.New("the cluster is closed")
)
