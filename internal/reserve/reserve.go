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

// Range is a reservation of consecutive ports on 127.0.0.1. Keep it reachable until you call Release: the garbage
// collector closes the locks of an unreachable Range.
type Range struct {
	First int // the lowest port
	locks []*net.UDPConn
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
	for _, lock := range r.locks {
		lock.Close()
	}
	r.locks = nil
}

func (r *Range) lock(count int) error {
	for port := r.First; port < r.First+count; port++ {
		lock, err := net.ListenUDP("udp4", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1), Port: port + poolSize})
		if err != nil {
			return err
		}
		r.locks = append(r.locks, lock)
		if err := errors.Join(probe(syscall.SOCK_STREAM, port), probe(syscall.SOCK_DGRAM, port)); err != nil {
			return fmt.Errorf("port %d: %w", port, err)
		}
	}
	return nil
}

// probe returns an error if an unrelated program uses the port. It holds ForkLock, because a child process forked
// meanwhile would keep the socket bound until its exec, and the server could then fail to bind the port. That rules out
// package net, which takes ForkLock itself on some systems.
func probe(socketType, port int) error {
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	socket, err := syscall.Socket(syscall.AF_INET, socketType, 0)
	if err != nil {
		return err
	}
	defer syscall.Close(socket)
	return syscall.Bind(socket, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}, Port: port})
}
