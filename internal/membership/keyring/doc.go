// Package keyring rotates the cluster secret without downtime.
//
// A rotation has three steps: all nodes install the new secret, switch to it, and then remove the old one. A step is
// refused if it would lock a node out, immediately or after a restart, and the error names that node. The node whose
// name sorts first coordinates all changes, which serializes concurrent operators.
package keyring
