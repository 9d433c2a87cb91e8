// Package proxy implements klatch bench proxy, which repeats the three experiments of the thesis that introduced
// gossiping caching proxies. The origin is a database with the API of CouchDB. In front of it are a standalone proxy
// and a cluster of three.
//
//	requests     one client requests the same document repeatedly, alternating between four routes: the origin, the
//	             origin with a client cache that always revalidates, the standalone proxy, and a proxy of the cluster
//	propagation  a document changes in the database, and the proxies notify three devices, which then read it. The
//	             latency is the time from the entry in the database's change feed to each event
//	load         many clients request a hundred documents concurrently
//
// The thesis used different hardware, so only the ratios between the rows of a run are comparable with it.
package proxy
