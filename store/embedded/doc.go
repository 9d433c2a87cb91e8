// Package embedded keeps the records in the nodes themselves. Each of up to five nodes runs a member of an etcd cluster in its
// process, and the others are clients of these. The URL is cluster:DIRECTORY.
//
// Importing this package makes a program eligible to hold data and to vote. It then needs a persistent directory and a
// stable node name. An application usually imports klatch/store/cluster instead, and is only a client.
//
// A node needs no other port than the one for gossip. Connections that begin with a TLS handshake go to this package. Both sides
// show certificates from the secret of the cluster.
package embedded
