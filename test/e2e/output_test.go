//go:build e2e

package e2e

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"testing"

	"klatch/internal/testkit/testcluster"
)

// unreadPipe returns the write end of a pipe that is either full or closed at the other end.
func unreadPipe(t *testing.T, closed bool) *os.File {
	t.Helper()
	reader, writer, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { writer.Close() })
	if closed {
		reader.Close()
		return writer
	}
	t.Cleanup(func() { reader.Close() })
	fd := int(writer.Fd()) // Fd puts the file in blocking mode
	if err := syscall.SetNonblock(fd, true); err != nil {
		t.Fatal(err)
	}
	for _, size := range []int{4096, 1} {
		for err = nil; err == nil; {
			_, err = syscall.Write(fd, make([]byte, size))
		}
	}
	if !errors.Is(err, syscall.EAGAIN) {
		t.Fatal(err)
	}
	if err := syscall.SetNonblock(fd, false); err != nil {
		t.Fatal(err)
	}
	return writer
}

func TestNodeServesWhileItsLogIsBlocked(t *testing.T) {
	t.Parallel()
	for name, closed := range map[string]bool{"closed": true, "full": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			all := newNodes(t, 2)
			all[0].Stderr = unreadPipe(t, closed)
			store := testcluster.SQLite(t)
			for _, n := range all {
				n.startOn(store, "--log.level", "debug")
			}
			all.waitHealthy()
			path, _ := all[0].create(`{"a":1}`)
			all[1].do(http.MethodDelete, path, "", []int{http.StatusNoContent})
			all[0].do(http.MethodGet, path, "", []int{http.StatusNotFound})
		})
	}
}

func TestDemoCleansUpWhenTerminalCloses(t *testing.T) {
	t.Parallel()
	for _, end := range []os.Signal{os.Interrupt, syscall.SIGHUP} {
		t.Run(fmt.Sprint(end), func(t *testing.T) {
			t.Parallel()
			// Under nohup, the demo would inherit an ignored SIGHUP. Handling the signal here resets it to the default
			// in child processes.
			handled := make(chan os.Signal, 1)
			signal.Notify(handled, end)
			defer signal.Stop(handled)
			d := startDemo(t, "--nodes", "1")
			d.stdout.Close()
			d.process.Signal(end)
			if err := d.process.Wait(); err != nil {
				t.Errorf("the demo exited with %v", err)
			}
			d.expectAllGone(t)
			if left, err := os.ReadDir(d.temp); err != nil || len(left) > 0 {
				t.Errorf("the demo left files: %v, %v", left, err)
			}
		})
	}
}
