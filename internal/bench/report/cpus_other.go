//go:build !linux

package report

import "github.com/prometheus/procfs"

func cpus(procfs.FS) string { return "" }
