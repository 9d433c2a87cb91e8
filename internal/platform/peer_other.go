//go:build !linux

package platform

import "syscall"

// PeerClosed returns false. Only Linux can detect a closed peer without reading from the socket.
func PeerClosed(syscall.Conn) bool { return false }
