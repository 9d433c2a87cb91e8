// Package reserve reserves loopback ports for servers that cannot be given an open listener: child processes, and
// servers that stop and restart at the same address. Tests and benchmarks use it.
//
// Listening on port 0, closing the listener and reusing its port is a race: the kernel may assign the port to another
// socket in between. A reserved port is safe from that for two reasons. It lies below the default ephemeral range of
// Linux (from 32768) and macOS (from 49152), so the kernel never assigns it. And a lock excludes all other users of
// this package, in any process. The lock is a socket bound to a second port, so it ends with its process.
//
// The reserved port itself stays unbound. Any server can bind it, for TCP and UDP, and it refuses connections while no
// server does.
package reserve

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"strconv"
	"sync/atomic"
	"syscall"
)

// The pool is the ports from firstPort to firstPort+poolSize-1. The lock of port p is the UDP port p+poolSize.
const (
	firstPort = 20_000
	poolSize  = 6_000
)

// A process walks through the pool from a random start. So it does not reuse a port soon after releasing it, when
// peers of the previous server may still connect, and it leaves long runs of ports free.
var (
	start  = rand.N[uint64](poolSize)
	walked atomic.Uint64
)

// Range is a reservation of consecutive ports on 127.0.0.1. It lasts until Release is called or the process exits.
type Range struct {
	First   int // the lowest port
	unlocks []func()
}

// Ports reserves count consecutive ports that are free for both TCP and UDP. It is safe for concurrent use.
func Ports(count int) (*Range, error) {
	if count < 1 || count > poolSize {
		return nil, fmt.Errorf("reserve %d ports: the count must be from 1 to %d", count, poolSize)
	}
	err := errors.New("no run of ports is long enough")
	for range 2 * poolSize / count {
		offset := int((start + walked.Add(uint64(count))) % poolSize)
		if offset+count > poolSize {
			continue
		}
		r := &Range{First: firstPort + offset}
		if err = r.lock(count); err == nil {
			return r, nil
		}
		r.Release()
	}
	return nil, fmt.Errorf("reserve %d ports from %d to %d: %w", count, firstPort, firstPort+poolSize-1, err)
}

// Address returns the host:port address of the port First+i.
func (r *Range) Address(i int) string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(r.First+i)) }

// Release ends the reservation. Stop the servers first.
func (r *Range) Release() {
	for _, unlock := range r.unlocks {
		unlock()
	}
	r.unlocks = nil
}

// lock locks the ports and checks that no unrelated program uses them.
func (r *Range) lock(count int) error {
	// A child process forked during a probe would keep the port bound until its exec, and the server could then fail to
	// bind it. Holding ForkLock rules out package net, which takes that lock itself on some systems.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	for port := r.First; port < r.First+count; port++ {
		unlock, err := bind(syscall.SOCK_DGRAM, port+poolSize)
		if err != nil {
			return err
		}
		r.unlocks = append(r.unlocks, unlock)
		for _, socketType := range []int{syscall.SOCK_STREAM, syscall.SOCK_DGRAM} {
			closeProbe, err := bind(socketType, port)
			if err != nil {
				return err
			}
			closeProbe()
		}
	}
	return nil
}

// bind binds a new socket to a loopback port. The caller must hold ForkLock.
func bind(socketType, port int) (closeSocket func(), err error) {
	socket, err := syscall.Socket(syscall.AF_INET, socketType, 0)
	if err != nil {
		return nil, fmt.Errorf("create socket: %w", err)
	}
	syscall.CloseOnExec(socket)
	closeSocket = func() { _ = syscall.Close(socket) } // an unused socket has no data to lose
	if err := syscall.Bind(socket, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}, Port: port}); err != nil {
		closeSocket()
		return nil, fmt.Errorf("bind port %d: %w", port, err)
	}
	return closeSocket, nil
}
