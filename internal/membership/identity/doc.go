// Package identity answers a node's question "is this still my store?".
//
// Every store holds a random [ID]. A node pins its writes to that ID, announces it to its peers, and remembers it in a
// file. A [Watcher] reads it periodically, and detects a store that was
//
//   - lost: it is missing or empty, or a node that did not know it has initialized another one in its place;
//   - restored: a command has marked the ID, and replaces the records;
//   - replaced: another file is at its path;
//   - never shared: the peers announce another ID, or a copy of the file.
//
// The decisions are made by a pure function in state.go, and the traces in testdata show it at work. The watcher does
// the I/O. Only id.go knows how IDs are encoded.
package identity
