// Package secret manages the secret that all nodes of a cluster share: its file, and the keys and certificates that are
// derived from it.
//
// From the secret, each node derives the key for gossip and the certificate for TLS with other nodes. HKDF derives each
// key with its own label. If one key leaks, the secret and the other keys stay safe.
//
// A node also reads its other secrets with [ReadFile]: tokens, passwords and the keys of certificates.
package secret
