package changefeed

import (
	"testing"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestParseRow(t *testing.T) {
	for name, c := range map[string]struct {
		line string
		want row
		fail bool
	}{
		"PouchDB": {recorded[2], row{Sequence: "3", ID: "ann:cart", Deleted: true}, false},
		"CouchDB 3": {
			`{"seq":"3-g1AAAACLeJz","id":"x","changes":[{"rev":"1-a"}]}`, row{Sequence: "3-g1AAAACLeJz", ID: "x"},
			false,
		},
		"the end":           {`{"last_seq":"7-abc","pending":0}`, row{Last: "7-abc"}, false},
		"an error":          {`{"error":"not_found","reason":"missing"}`, row{}, true},
		"half of a line":    {recorded[0][:30], row{}, true},
		"nothing of a kind": {`[]`, row{}, true},
	} {
		t.Run(name, func(t *testing.T) {
			if got, err := parseRow([]byte(c.line)); got != c.want || (err != nil) != c.fail {
				t.Errorf("parseRow = %+v, %v, want %+v (error: %t)", got, err, c.want, c.fail)
			}
		})
	}
}

func TestParseRowRejectsIncompleteLines(t *testing.T) {
	for _, line := range []string{
		`{"id":"a"}`, `{"seq":null,"id":"a"}`, `{"seq":1}`, `{"seq":1,"id":7}`, `null`, `<html>`,
	} {
		if r, err := parseRow([]byte(line)); err == nil {
			t.Errorf("parseRow(%s) = %+v, want an error", line, r)
		}
	}
}

func FuzzParseRow(f *testing.F) {
	for _, line := range recorded {
		f.Add([]byte(line))
	}
	f.Fuzz(func(t *testing.T, line []byte) {
		if r, err := parseRow(line); err == nil && r.Last == "" && (r.ID == "" || r.Sequence == "") {
			t.Errorf("parseRow accepted incomplete row %+v", r)
		}
	})
}

func TestSequenceBehind(t *testing.T) {
	for _, c := range []struct {
		is     sequence
		known  string
		behind bool
	}{
		{"3", "23", true},
		{"23", "3", false},
		{"3-g1AAAACTeJz", "23-g1AAAACbeJz", true}, // CouchDB 2 and later
		{"23-g1AAAACTeJz", "23-g1AAAACbeJz", false},
		{"0", "23-g1AAAACbeJz", true},
		{"opaque", "23", false},
	} {
		if got := c.is.behind(sequence(c.known)); got != c.behind {
			t.Errorf("%s is behind %s: %v, want %v", c.is, c.known, got, c.behind)
		}
	}
}
