//go:build e2e && linux && manual

package docs

import (
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"klatch/internal/testkit"
	"klatch/internal/testkit/testcluster"
)

// closeOnInterrupt replaces the quick start's deferred Close, which never runs. Wine turns SIGINT into Ctrl+C.
const closeOnInterrupt = `interrupts := make(chan os.Signal, 1)
	signal.Notify(interrupts, os.Interrupt)
	go func() {
		<-interrupts
		if err := node.Close(); err != nil {
			log.Fatal(err)
		}
		os.Exit(0)
	}()`

// The program of the Go quick start, built for Windows, keeps its count through restarts and across instances.
// Gossip stays off: Wine 10 lacks SIO_UDP_NETRESET, without which Go opens no UDP socket.
func TestCounterOnWindows(t *testing.T) {
	if os.Getenv("WINEPREFIX") == "" {
		testkit.Unavailable(t, "Wine is not set up; run make test-windows")
	}
	p := openQuickStart(t, "docs/frameworks/go.md")
	p.enter("counter")
	program := p.replace(p.next("go"), `"log"`, `"log"; "os"; "os/signal"`)
	program = p.replace(program, "defer node.Close()", closeOnInterrupt)
	p.write("main.go", p.replace(program, `":8080"`, "os.Args[1]"))
	p.skip("go mod init", "within klatch's own module, the program shares the packages that make has compiled")
	p.sh("GOOS=windows go build -C '" + p.root + `' -o "$PWD/counter.exe" "$PWD/main.go"`)
	p.next("go") // PostgreSQL
	dir := filepath.Join(p.temp, "counter")

	start := func(address string) *testcluster.Process {
		cmd := exec.Command(filepath.Join(dir, "counter.exe"), address)
		cmd.Dir = dir
		process := testcluster.Start(t, cmd)
		process.WaitListening(address)
		return process
	}
	stop := func(process *testcluster.Process) {
		process.Signal(os.Interrupt)
		check(t, process.Wait())
	}
	visits := 0
	visit := func(addresses ...string) {
		for _, p.address = range addresses {
			visits++
			p.visit(visits)
		}
	}

	a, b := testkit.ReserveAddress(t), testkit.ReserveAddress(t)
	first := start(a)
	visit(a, a)
	first.Kill()
	first = start(a)
	visit(a)
	stop(first)
	first = start(a)
	second := start(b)
	visit(a, b, a, b)
	first.Kill()
	visit(b)

	// Windows cannot delete an open file, so the write-ahead log would stay if klatch closed it after SQLite.
	log := filepath.Join(dir, "klatch-data", "klatch.db-wal")
	_, err := os.Stat(log)
	check(t, err)
	stop(second)
	if _, err := os.Stat(log); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("after the last instance has stopped, Stat(%s) = %v, want no such file", log, err)
	}
}
