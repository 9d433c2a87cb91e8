// Package bench has the benchmarks that run real processes. They need Linux. Run one with make bench NAME=…; the
// results are in docs/reference/benchmarks.md.
//
// The speed of a shared machine drifts, so the servers of a comparison run side by side and take the load in turn. One
// iteration of a benchmark is one such round, which makes -benchtime 5x five rounds.
package bench
