package terminal

import (
	"os"
	"testing"
)

func TestOutputColorHonorsEnvironment(t *testing.T) {
	for _, c := range []struct{ device, term, noColor, want string }{
		{"/dev/ptmx", "xterm", "", "\x1b[31mx\x1b[m"},
		{"/dev/ptmx", "xterm", "1", "x"},
		{"/dev/ptmx", "dumb", "", "x"},
		{"/dev/null", "xterm", "", "x"},
	} {
		device, err := os.OpenFile(c.device, os.O_RDWR, 0)
		if err != nil {
			t.Fatal(err)
		}
		t.Setenv("TERM", c.term)
		t.Setenv("NO_COLOR", c.noColor)
		if got := New(device).paint(Red, "x"); got != c.want {
			t.Errorf("%q: paint = %q, want %q", c, got, c.want)
		}
		device.Close()
	}
}
