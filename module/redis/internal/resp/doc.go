// Package resp implements a Redis-compatible server. It speaks RESP2 and RESP3 and stores keys in the cluster's
// keyspace.
//
// A connection reads all pending commands (reader.go), runs them in one unit of work (see package keyspace), and
// flushes the replies together (reply.go), so a pipeline costs a single store write. Commands are table-driven, with
// one command_*.go file per command group. Their handlers access keys and report errors through a call (call.go).
package resp
