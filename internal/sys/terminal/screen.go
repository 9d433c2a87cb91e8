package terminal

import (
	"fmt"
	"io"
	"os"
	"strings"

	"golang.org/x/term"
)

// IsScreen reports whether the output is a terminal, which FullScreen and Draw require.
func (o Output) IsScreen() bool { return o.screen != nil }

// Size returns the terminal's current columns and rows, or 80 and 24 if they are unknown.
func (o Output) Size() (width, height int) {
	if o.IsScreen() {
		if width, height, err := term.GetSize(int(o.screen.Fd())); err == nil && width > 0 && height > 0 {
			return width, height
		}
	}
	return 80, 24
}

// FullScreen switches to the alternate screen until restore is called. It calls quit when the user types q or Ctrl-C.
// Call it once per process: a keyboard read cannot be interrupted, so it may outlive restore.
func (o Output) FullScreen(keyboard *os.File, quit func()) (restore func()) {
	fd := int(keyboard.Fd())
	// Raw mode also disables Ctrl-Z, which would leave the shell without a cursor. If it fails, Ctrl-C still sends its
	// signal.
	before, err := term.MakeRaw(fd)
	hasKeys := err == nil
	if hasKeys {
		go func() {
			defer quit()
			const ctrlC = 3
			for key := []byte{0}; key[0] != 'q' && key[0] != ctrlC; {
				if _, err := keyboard.Read(key); err != nil {
					return
				}
			}
		}()
	}
	fmt.Fprint(o.w, "\x1b[?1049h\x1b[?25l\x1b[?7l") // alternate screen, hide cursor, disable line wrap
	return func() {
		fmt.Fprint(o.w, "\x1b[?7h\x1b[?25h\x1b[?1049l")
		if hasKeys {
			_ = term.Restore(fd, before) // fails only if the terminal is gone
		}
	}
}

// Draw redraws the screen, clipping whatever does not fit.
func (o Output) Draw(lines []Line) error {
	width, height := o.Size()
	var text strings.Builder
	for row := range height {
		fmt.Fprintf(&text, "\x1b[%dH\x1b[K", row+1) // move to the row and erase it
		if row < len(lines) {
			text.WriteString(o.paint(lines[row].Style, fmt.Sprintf("%.*s", width, Escape(lines[row].Text))))
		}
	}
	_, err := io.WriteString(o.w, text.String())
	return err
}
