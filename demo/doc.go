// Package demo runs the local cluster behind klatch demo. The nodes are subprocesses that share a store, by default a
// SQLite file. They sit behind two load balancers, one sticky and one not. Two more front their caching proxies, and
// the console with the admin API. A control port starts and kills nodes.
//
// [Run] runs the demo. [During] runs a cluster for the duration of a function, such as a benchmark. [Client] talks to
// the control port. [WatchParent] lets a node exit when the demo does, even if the demo crashes.
//
// The packages in this directory are parts of a program. Their API may change in any release.
package demo
