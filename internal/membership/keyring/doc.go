// Package keyring replaces the secret of a whole cluster while it runs.
//
// The change has three steps. First, all nodes install the new secret. Then all nodes use it. At the end, all nodes
// remove the old secret. A step is refused if it would lock a node out, now or after a restart. The error names that
// node. All changes go through the node whose name comes first in the alphabet, so that two operators cannot make
// changes at the same time.
package keyring
