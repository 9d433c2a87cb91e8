//go:build !linux

package disk

// Prefetch does nothing on this system.
func Prefetch([]byte) {}
