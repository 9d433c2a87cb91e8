//go:build e2e && linux

package run

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"klatch/internal/membership/identity"
	"klatch/internal/testkit/testcluster"
)

func reportMedian(b *testing.B, samples []float64, unit string) {
	slices.Sort(samples)
	b.ReportMetric(samples[len(samples)/2], unit)
	b.ReportMetric(0, "ns/op")
}

// BenchmarkRunStart measures the time until the command starts, and from its end to that of klatch run. It also gives
// the memory of the node and of its supervisor after they have been idle.
func BenchmarkRunStart(b *testing.B) {
	for _, store := range []string{"memory:", "sqlite:klatch.db", "postgres"} {
		b.Run(strings.Split(store, ":")[0], func(b *testing.B) {
			s := newSite(b)
			if store == "postgres" {
				s.usePostgres()
			} else {
				s.env = append(s.env, "KLATCH_STORE="+store)
			}
			h, dir := s.newHost(), b.TempDir()
			var starts, exits []float64
			run := func(meanwhile func(supervisor int)) {
				cmd := exec.Command(testcluster.Binary(b, "klatch"), "run", "sh", "-c", "echo; read line; true")
				cmd.Dir, cmd.Env = dir, h.env
				stdin, _ := cmd.StdinPipe()
				stdout, _ := cmd.StdoutPipe()
				began := time.Now()
				check(b, h.namespace.Do(cmd.Start))
				_, err := bufio.NewReader(stdout).ReadByte()
				check(b, err)
				starts = append(starts, time.Since(began).Seconds())
				meanwhile(cmd.Process.Pid)
				began = time.Now()
				stdin.Close()
				check(b, cmd.Wait())
				exits = append(exits, time.Since(began).Seconds())
			}
			for b.Loop() {
				run(func(int) {})
			}
			run(func(supervisor int) {
				time.Sleep(10 * time.Second)
				node := nodeOf(b, supervisor)
				b.ReportMetric(mebibytes(b, node, "VmRSS"), "node-MiB")
				b.ReportMetric(mebibytes(b, supervisor, "RssAnon"), "supervisor-MiB") // it shares the node's code
			})
			reportMedian(b, starts, "start-s")
			reportMedian(b, exits, "exit-s")
		})
	}
}

func nodeOf(b *testing.B, supervisor int) int {
	lists, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", supervisor))
	for _, list := range lists {
		children, _ := os.ReadFile(list)
		for child := range strings.FieldsSeq(string(children)) {
			if args, _ := os.ReadFile("/proc/" + child + "/cmdline"); strings.Contains(string(args), "run-node") {
				pid, _ := strconv.Atoi(child)
				return pid
			}
		}
	}
	b.Fatal("found no node")
	return 0
}

func mebibytes(b *testing.B, pid int, field string) float64 {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	check(b, err)
	kibibytes, err := strconv.ParseFloat(string(regexp.MustCompile(field + `:\s+(\d+)`).FindSubmatch(status)[1]), 64)
	check(b, err)
	return kibibytes / 1024
}

// BenchmarkRunRecovery kills the only container, and measures the time from the next one's start to its first write to
// the cache. That container is on the same host, or on a new one.
func BenchmarkRunRecovery(b *testing.B) {
	for _, place := range []string{"same", "new"} {
		b.Run(place, func(b *testing.B) {
			s := newSite(b)
			s.usePostgres()
			h := s.add(1)[0]
			time.Sleep(identity.NewStoreAge) // a node treats a younger store with suspicion
			var samples []float64
			for b.Loop() {
				h.container.Kill()
				if place == "new" {
					h = s.newHost()
				}
				began := time.Now()
				h.start()
				v := newVisitor(fmt.Sprint("v", len(samples)))
				testcluster.Eventually(b, func() error { return v.step(h) })
				samples = append(samples, time.Since(began).Seconds())
			}
			reportMedian(b, samples, "s")
		})
	}
}
