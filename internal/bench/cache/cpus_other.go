//go:build !linux

package cache

import "runtime"

// cpuSplit does nothing without Linux's CPU affinity: the load generator and the cache share all CPUs.
type cpuSplit struct{ load, cache allCPUs }

type allCPUs struct{}

func (allCPUs) Count() int { return runtime.NumCPU() }

func splitCPUs() (*cpuSplit, error) { return &cpuSplit{}, nil }

func (*cpuSplit) restore() error { return nil }

func (*cpuSplit) forCache(start func() error) error { return start() }
