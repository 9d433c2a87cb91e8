package report

import "github.com/prometheus/procfs"

// cpus returns the number and model of the CPUs, or "" if they are unknown.
func cpus(proc procfs.FS) string {
	all, err := proc.CPUInfo()
	if err != nil || len(all) == 0 {
		return ""
	}
	return text(len(all)) + " × " + all[0].ModelName
}
