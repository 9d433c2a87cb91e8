// Package disk reports free space and file system types, and prefetches memory-mapped files.
package disk

// Space is a disk's free and total size in bytes.
type Space struct {
	Free  int64 // available to unprivileged users
	Total int64
}
