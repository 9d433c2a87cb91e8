// Command runtests runs the Go tests for "make test" and "make integration". It needs nothing but Go, uses the race
// detector where that works, and ends with a summary of what was not tested and how to enable it.
//
// Usage, in the root of the repository:
//
//	go run ./internal/testkit/runtests [-integration]
//
// Pass further flags of "go test" in GOFLAGS, for example GOFLAGS=-count=1.
package main

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// module is a Go module with tests.
type module struct {
	dir          string
	flags        []string // for go test
	suppressions string   // file in dir that lists known races in dependencies
}

var modules = []module{
	{dir: "."},
	{dir: "session/gin"},
	{dir: "session/echo"},
	{dir: "session/echov4"},
	{dir: "examples"},
	{dir: "test", flags: []string{"-count=1"}}, // Go's test cache ignores files outside the module
	{dir: "test/routers", flags: []string{"-count=1"}},
	{dir: "test/couchbase", flags: []string{"-parallel=4"}, suppressions: "gocb.race"},
}

func main() {
	integration := flag.Bool("integration", false, "run the tests that -short skips or shortens")
	flag.Parse()
	if err := run(*integration); err != nil {
		fmt.Fprintln(os.Stderr, "FAIL:", err)
		os.Exit(1)
	}
}

func run(integration bool) error {
	start := time.Now()
	fmt.Println("Compiling and running the tests. The first run compiles all dependencies, which takes a few minutes.")
	report := newReport(os.Stdout)
	flags := []string{"-json", "-vet=off", "-timeout=20m"} // make lint runs go vet
	switch output, err := exec.Command("go", "build", "-race", "runtime/race").CombinedOutput(); {
	case err == nil:
		flags = append(flags, "-race")
	case os.Getenv("CI") == "true":
		return fmt.Errorf("the race detector is required, because CI=true: %s", output)
	default:
		// A compiler without the C library's headers would otherwise fail on package net.
		if err := os.Setenv("CGO_ENABLED", "0"); err != nil {
			return err
		}
		report.gaps = append(report.gaps,
			"data races: the race detector needs a working C compiler; install gcc or clang")
	}

	var failures []error
	for _, m := range modules {
		selection := []string{"-short", "./..."}
		if integration {
			packages, tests, err := findIntegrationTests(m.dir)
			if err != nil {
				return err
			}
			if len(packages) == 0 {
				continue
			}
			slices.Reverse(packages) // store/… takes longest, so it starts first
			selection = append([]string{"-run=^(" + strings.Join(tests, "|") + ")$"}, packages...)
		}
		failures = append(failures, m.test(report, slices.Concat(flags, m.flags, selection)))
	}
	report.summarize(time.Since(start))
	return errors.Join(failures...)
}

// test runs go test in the module, and feeds its events to the report.
func (m module) test(report *report, args []string) error {
	// Without the first option, each process that a test starts would sleep for a second before it exits.
	options := "atexit_sleep_ms=0 " + os.Getenv("GORACE")
	if m.suppressions != "" {
		path, err := filepath.Abs(filepath.Join(m.dir, m.suppressions))
		if err != nil {
			return err
		}
		options += ` suppressions="` + path + `"`
	}
	cmd := exec.Command("go", append([]string{"test"}, args...)...)
	cmd.Dir, cmd.Stderr = m.dir, os.Stderr
	cmd.Env = append(cmd.Environ(), "GORACE="+options)
	events, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	if err := errors.Join(report.read(events), cmd.Wait()); err != nil {
		return fmt.Errorf("go test in %q: %w", m.dir, err)
	}
	return nil
}
