// Package disk returns the free space of the disk that holds a file.
package disk

// Space is the size of one disk and its free part, in bytes.
type Space struct {
	Free  int64 // for normal users; the file system reserves a part for root
	Total int64
}
