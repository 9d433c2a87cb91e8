package main

import (
	"strings"
	"testing"
)

func TestSessionGetAcceptsLeadingHyphen(t *testing.T) {
	const id = "-yNw31ZyYO7req6kruWb18yKxWs"
	for _, args := range [][]string{{id}, {id, "-o", "json"}, {"--", id}} {
		_, err := run(t, append([]string{"session", "get", "--admin", "http://127.0.0.1:1"}, args...)...)
		if err == nil || !strings.Contains(err.Error(), "no node is listening") {
			t.Errorf("session get %v = %v, want a connection error", args, err)
		}
	}
}
