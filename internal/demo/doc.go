// Package demo runs a cluster on this machine for the command klatch demo. The nodes are processes that share one
// SQLite file. Requests reach them through two load balancers: one is sticky, the other is not. A third balancer serves
// the console and the admin API of a running node. A control port starts and kills nodes.
//
// [Run] runs the demo. [During] runs a cluster only while a function runs, for example a measurement. [Client] uses the
// control port. [WatchParent] ends a node process when the demo has ended, even after a crash.
package demo
