// Package client is the client driver for cluster:DIR, the store that klatch servers replicate among themselves.
//
//	import _ "klatch/store/embedded/client"
//
//	node, err := klatch.Open(klatch.Config{
//		Application: "shop", Store: "cluster:klatch-data", Join: []string{"web1", "web2", "web3"},
//	})
//
// The node holds no data and has no vote, so starting or killing it does not affect the quorum. DIR contains the
// cluster secret, in the file secret, and the last known addresses of the servers.
//
// A program that also imports klatch/store/embedded holds data like a server.
package client

import _ "klatch/store/internal/remote" // registers the driver
