// Package embedded stores records in the cluster nodes themselves. Up to five nodes are voters in an in-process etcd
// cluster; the others are spare learners or clients. The store URL is cluster:DIRECTORY.
//
// Importing this package makes a program eligible to hold data and to vote. It then needs a persistent directory and a
// stable node name. An application usually imports klatch/store/embedded/client instead, and is only a client.
//
// The store shares the gossip port: connections that begin with a TLS handshake are routed to this package. Peers
// authenticate each other with certificates derived from the cluster secret.
package embedded
