package terminal

import (
	"fmt"
	"io"
	"os"
	"strings"

	"golang.org/x/term"
)

// IsScreen reports whether the output is a terminal. Only then may you call FullScreen and Draw.
func (o Output) IsScreen() bool { return o.screen != nil }

// Size returns the columns and rows that the terminal has now. If they are unknown, it returns 80 and 24.
func (o Output) Size() (width, height int) {
	if o.IsScreen() {
		if width, height, err := term.GetSize(int(o.screen.Fd())); err == nil && width > 0 && height > 0 {
			return width, height
		}
	}
	return 80, 24
}

// FullScreen gives the whole terminal to Draw, until you call restore. It calls quit when the user types q or Ctrl-C. Use it once in a
// process: a read of the keyboard cannot be interrupted, so it may outlast restore.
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
	fmt.Fprint(o.w, "\x1b[?1049h\x1b[?25l\x1b[?7l") // the alternate screen, no cursor, long lines do not wrap
	return func() {
		fmt.Fprint(o.w, "\x1b[?7h\x1b[?25h\x1b[?1049l")
		if hasKeys {
			_ = term.Restore(fd, before) // it fails only if the terminal is gone
		}
	}
}

// Draw replaces what the screen shows. It cuts off what does not fit.
func (o Output) Draw(lines []Line) error {
	width, height := o.Size()
	var text strings.Builder
	for row := range height {
		fmt.Fprintf(&text, "\x1b[%dH\x1b[K", row+1) // go to the row, and erase it
		if row < len(lines) {
			text.WriteString(o.paint(lines[row].Style, fmt.Sprintf("%.*s", width, Escape(lines[row].Text))))
		}
	}
	_, err := io.WriteString(o.w, text.String())
	return err
}
