package main

import (
	"strings"
	"testing"
)

func TestIndentJSONOutputIsLinearInInput(t *testing.T) {
	for _, level := range [][2]string{{"[", "]"}, {`{"a":`, "}"}, {`["]\"]\\",`, "]"}} {
		for _, depth := range []int{1, 7, 30, 1000} {
			for _, width := range []int{1, 1000} {
				text := strings.Repeat(level[0], depth) + "[" + strings.Repeat("1,", width) + "1]" +
					strings.Repeat(level[1], depth)
				if got, limit := len(indentJSON([]byte(text))), 10*len(text)+4096; got > limit {
					t.Errorf("%s nested %d deep around %d items: got %d bytes, want at most %d",
						level[0], depth, width, got, limit)
				}
			}
		}
	}
}

func TestIndentJSONIgnoresBracketsInStrings(t *testing.T) {
	value := `"\"` + strings.Repeat("[", 1000) + `"`
	if got, want := string(indentJSON([]byte(`{"a":`+value+`}`))), "{\n  \"a\": "+value+"\n}"; got != want {
		t.Errorf("indentJSON = %.20q, want %.20q", got, want)
	}
}
