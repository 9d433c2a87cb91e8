package demo

import (
	"fmt"
	"io"
	"os"
	"strconv"
	"syscall"
)

// parentEnv names the environment variable that holds the descriptor of the pipe to the parent.
const parentEnv = "KLATCH_PARENT_FD"

// WatchParent calls onGone when the parent process exits or crashes. It does nothing in a process that was not started
// by a demo.
//
// The parent holds the write end of a pipe and never writes to it; the kernel closes it when the parent exits. Linux's
// PR_SET_PDEATHSIG is not an option, because it fires when the spawning thread exits, and the Go runtime may terminate
// threads at any time.
func WatchParent(getenv func(string) string, onGone func()) error {
	text := getenv(parentEnv)
	if text == "" {
		return nil
	}
	fd, err := strconv.ParseUint(text, 10, 16)
	if err != nil {
		return fmt.Errorf("%s is %q, not a file descriptor: unset it", parentEnv, text)
	}
	var stat syscall.Stat_t
	if err := syscall.Fstat(int(fd), &stat); err != nil || stat.Mode&syscall.S_IFMT != syscall.S_IFIFO {
		return fmt.Errorf("%s names file descriptor %d, which is not a pipe: unset it", parentEnv, fd)
	}
	syscall.CloseOnExec(int(fd))
	pipe := os.NewFile(uintptr(fd), "parent")
	go func() { // exits with the parent
		defer pipe.Close()
		_, _ = io.Copy(io.Discard, pipe) // treat a read error like EOF
		onGone()
	}()
	return nil
}
