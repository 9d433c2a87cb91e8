// Package terminal writes human-readable output. It uses color only on a terminal, and escapes control characters.
package terminal

import (
	"fmt"
	"io"
	"os"
	"strings"
	"unicode"
	"unicode/utf16"

	"golang.org/x/term"
)

// Style is a line's text attribute, as an SGR parameter (ECMA-48).
type Style string

// The styles.
const (
	Plain Style = ""
	Red   Style = "31"
	Green Style = "32"
)

// Line is one line of output. Text may be untrusted: it is escaped on output.
type Line struct {
	Style Style
	Text  string
}

// Output is a terminal, a pipe or a file.
type Output struct {
	w     io.Writer
	color bool
}

// New returns an Output that writes to w. Color is enabled if w is a terminal and NO_COLOR is not set (no-color.org).
func New(w io.Writer) Output {
	o := Output{w: w}
	if file, ok := w.(*os.File); ok && os.Getenv("TERM") != "dumb" && term.IsTerminal(int(file.Fd())) {
		o.color = os.Getenv("NO_COLOR") == ""
	}
	return o
}

// Print writes lines.
func (o Output) Print(lines ...Line) error {
	var text strings.Builder
	for _, l := range lines {
		text.WriteString(o.paint(l.Style, Escape(l.Text)) + "\n")
	}
	_, err := io.WriteString(o.w, text.String())
	return err
}

func (o Output) paint(style Style, text string) string {
	if !o.color || style == Plain {
		return text
	}
	return "\x1b[" + string(style) + "m" + text + "\x1b[m"
}

// Escape replaces non-graphic characters with JSON escapes such as \u001b, so that text cannot control the terminal,
// forge a line or reverse the text direction. A line of JSON keeps its meaning.
func Escape(text string) string {
	var safe strings.Builder
	for _, r := range text { // invalid UTF-8 becomes U+FFFD
		if unicode.IsGraphic(r) {
			safe.WriteRune(r)
			continue
		}
		for _, unit := range utf16.AppendRune(nil, r) {
			fmt.Fprintf(&safe, `\u%04x`, unit)
		}
	}
	return safe.String()
}
