// Package tenants implements klatch bench tenants. It measures whether many tenants and request handlers slow down
// requests, how quickly an added or removed tenant propagates to all nodes, and how much a noisy neighbor affects
// another tenant.
//
// The nodes run in the benchmark's process: one for each number of tenants, one without tenants as the baseline, and a
// cluster of three for propagation. Each has the same number of sessions, spread over its tenants. Clients send the
// session cookies over loopback connections. Each handler has its own path, and responds with the request's tenant and
// session.
//
// A cell is the result for one number of tenants, handlers and threads. It is measured in rounds, in which each node
// gets a time slice of about 3 ms, in random order, so that other load on the machine affects them alike. Its rate and
// its CPU time per request, which includes both client and node, are medians of the slices. Its ratio is the median of
// the rounds' ratios to the baseline, and comes with a 95 % confidence interval. The worst of many cells is biased low
// by about the width of that interval on one side.
//
// The nodes share a process, so background work and garbage collection slow down all cells alike, and do not show in
// the ratio. Use a CPU profile for those.
//
// With -o json, the report is one object:
//
//	{"cells": [{"tenants", "handlers", "threads", "rps", "p50_ms", "p99_ms", "baseline_rps", "ratio", …}],
//	 "add_ms": {"p50", "p99", "max"}, "remove_ms": {…}, "others_before_ms": {…}, "others_during_ms": {…}, "start_ms",
//	 "beside_quiet_ms": {…}, "beside_noisy_ms": {…}}
//
// add_ms is the time from the admin API request that adds a tenant until the last node serves its host, and remove_ms
// the time until the last node rejects it.
package tenants
