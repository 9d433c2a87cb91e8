// Package tenants implements klatch bench tenants. It measures whether many tenants and request handlers slow down
// requests, how quickly an added or removed tenant propagates to all nodes, and how much a noisy neighbor affects
// another tenant.
//
// The nodes run in the benchmark's process: one for each number of tenants, one without tenants as the baseline, and a
// cluster of three for propagation. Each has the same number of sessions, spread over its tenants. Clients send the
// session cookies over loopback connections. Each handler has its own path, and responds with the request's tenant and
// session.
//
// A cell is the result for one number of tenants, handlers and threads. The cells for a number of threads are measured
// in time slices of 50 ms, in random order, so that other load on the machine affects them alike. The rate of a cell is
// the ninth decile of its slices. Compare only cells of the same run. On a busy machine, compare the CPU time per
// request, which includes both client and node, instead of the rate.
//
// With -o json, the report is one object:
//
//	{"cells": [{"tenants", "handlers", "threads", "rps", "p50_ms", "p99_ms", "baseline_rps", "cpu_us", …}],
//	 "add_ms": {"p50", "p99", "max"}, "remove_ms": {…}, "others_before_ms": {…}, "others_during_ms": {…}, "start_ms",
//	 "beside_quiet_ms": {…}, "beside_noisy_ms": {…}}
//
// add_ms is the time from the admin API request that adds a tenant until the last node serves its host, and remove_ms
// the time until the last node rejects it.
package tenants
