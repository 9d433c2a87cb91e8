// Package secret manages the shared cluster secret: its file, and the keys and certificates derived from it.
//
// Each node derives the gossip key and its peer TLS certificate from the secret. Every key is derived with HKDF under
// its own label, so a leaked key compromises neither the secret nor the other keys.
//
// [ReadFile] also reads a node's other credentials: tokens, passwords and private keys.
package secret
