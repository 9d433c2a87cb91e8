package netsim

import "errors"

var (
	// ErrInvalid is returned for an address that is not IP:port.
	ErrInvalid = errors.New("not an address of a simulated node")

	// ErrInUse is returned by [Network.Transport] if the address already has a transport. Shut that down first, or call
	// [Network.Crash].
	ErrInUse = errors.New("the simulated address is in use")

	// ErrClosed is returned by calls after [Network.Close].
	ErrClosed = errors.New("the simulated network is closed")
)
