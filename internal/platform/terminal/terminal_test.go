package terminal

import (
	"strings"
	"testing"
)

func TestPrintEscapesControlCharacters(t *testing.T) {
	for text, want := range map[string]string{
		"Zoë ▁█ 茶":         "Zoë ▁█ 茶",
		"\x1b]0;title\a":   `\u001b]0;title\u0007`,
		"a\r\nforged":      `a\u000d\u000aforged`,
		"\u009b2J \x9b2J":  `\u009b2J ` + "\ufffd2J",
		"\u202e\U000e0041": `\u202e\udb40\udc41`,
	} {
		var got strings.Builder
		if err := New(&got).Print(Line{Red, text}); err != nil || got.String() != want+"\n" {
			t.Errorf("Print(%q) wrote %q, %v, want %q", text, got.String(), err, want)
		}
	}
}
