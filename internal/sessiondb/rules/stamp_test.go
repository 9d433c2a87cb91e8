package rules

import (
	"strings"
	"testing"
	"time"

	"klatch/proto"
)

var noon = time.Unix(1_800_000_000, 0) // 2027-01-15T08:00:00Z

// holding returns attributes with one value, which is JSON, absent if it is empty, or opaque if it begins with "#".
func holding(name, text string) (a proto.Attributes) {
	value := jsonValue([]byte(text))
	switch {
	case text == "":
		return a
	case text[0] == '#':
		value.Kind = proto.Opaque
	}
	return a.With(map[string]proto.Attribute{name: value}, nil)
}

func TestOnlyTheCurrentTimeIsNoChange(t *testing.T) {
	const token, other = `"ya29.a0AfH6SMBx-7kQ"`, `"ya29.Zq1_u8PLm2-xWv3"`
	long := func(letter string) string { return `"` + strings.Repeat(letter, maxStampBytes) + `"` }
	for _, c := range []struct {
		before, after string
		real          bool
	}{
		{`1799999990`, `1800000000.5`, false},
		{`1799999990000`, `1800000000000`, false},
		{`"1799999990000000"`, `"1800000000000000"`, false},
		{`"2027-01-15T07:59:00.123Z"`, `"2027-01-15T09:00:00+01:00"`, false},
		{`"2027-01-15T07:59:00.123456"`, `"2027-01-15 08:00:00.000001+00:00"`, false},
		{`{" d":"Fri, 15 Jan 2027 07:59:00 GMT"}`, `{" d":"Fri, 15 Jan 2027 08:00:00 GMT"}`, false},
		{`{"expires":1800003000}`, `{"expires":1800003600}`, false},
		{`"{\"seen\": 1799999990}"`, `"{\"seen\": 1800000000}"`, false},
		{`[1]`, `[1]`, false},

		{`1`, `2`, true},
		{`"2027-01-15T22:30:00"`, `"2027-01-15T23:00:00"`, true},
		{`1000000000`, `1000000001`, true},
		{`0`, `1800000000`, true},
		{``, `1800000000`, true},
		{`"2027-01-20"`, `"2027-01-21"`, true},
		{`"2027-01-15T12:00:00Z"`, `"2027-01-15T14:00:00Z"`, true},
		{`"1999-01-15T07:59:00Z"`, `"2027-01-15T08:00:00Z"`, true},
		{token, other, true},
		{`{"token":` + token + `}`, `{"token":` + other + `}`, true},
		{`{}`, `{"a":` + token + `}`, true},
		{`{"a":1799999990,"n":1}`, `{"a":1800000000,"n":2}`, true},
		{`{"a":1}`, `[1]`, true},
		{`"{\"seen\": 1799999990}"`, `"1800000000"`, true},
		{token, `null`, true},
		{token, ``, true},
		{long("a"), long("b"), true},
	} {
		before, after := holding("x", c.before), holding("x", c.after)
		if got := (stamps{now: noon}).differReally("x", before, after); got != c.real {
			t.Errorf("differReally(%.60s, %.60s) = %v, want %v", c.before, c.after, got, c.real)
		}
		marked := stamps{now: noon, marked: []string{"x"}}
		if got, want := marked.differReally("x", before, after), c.before == "" || c.after == ""; got != want {
			t.Errorf("differReally(%.60s, %.60s) of a marked write = %v, want %v", c.before, c.after, got, want)
		}
	}
}

func TestWhatLosesAnActionsChange(t *testing.T) {
	for _, c := range []struct {
		name, base, theirs, mine string
		loses                    bool
	}{
		{"order", `{"address":"a","items":1}`, `{"address":"b","items":1}`, `{"address":"a","items":2}`, true},
		{"seats", `"A1-A2-A3-A4-A5-A6"`, `"B1-B2-B3-B4-B5-B6"`, `"C1-C2-C3-C4-C5-C6"`, true},
		{"delivery", `1800010000`, `1800020000`, `1800030000`, true},
		{"n", `5`, `6`, `6`, true},
		{"total", `"10.00"`, `"19.99"`, `"19.99"`, true},
		{"cart", `{}`, `{"tea":1}`, `{"tea":1}`, true},
		{"cart", `[]`, `["tea"]`, `["tea"]`, true},
		{"cart", `#0`, `#1`, `#1`, true},
		{"tokens", `5`, `4`, `3`, true},
		{"tokens", `["a"]`, `["a","b"]`, `["a","c"]`, true},
		{"tokens", `#a`, `#b`, `#c`, true},
		{"user", `{"token":"a","n":1}`, `{"token":"b","n":1}`, `{"token":"a","n":2}`, true},
		{"user", `{"token":"a"}`, `{}`, `{"token":"c"}`, true},

		{"cart", `["tea"]`, `[]`, `[]`, false},
		{"cart", `#0`, ``, ``, false},
		{"step", `"a"`, `"b"`, `"b"`, false},
		{"seen", ``, `1800000000`, `1799999999`, false},
		{"formToken", `"a"`, `"b"`, `"c"`, false},
		{"CSRF_TOKEN", ``, `#b`, `#c`, false},
		{"tokens", `{"id":"a","expires_in":1}`, `{"id":"b","expires_in":3600}`, `{"id":"c","expires_in":3600}`, false},
		{"oauth", `{"jwt":"a","expires_in":60}`, `{"jwt":"b","expires_in":59}`, `{"jwt":"c","expires_in":60}`, false},
	} {
		s := stamps{now: noon, counts: c.base != ""}
		base, theirs, mine := holding(c.name, c.base), holding(c.name, c.theirs), holding(c.name, c.mine)
		if got := s.loses(c.name, base, theirs, mine); got != c.loses {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}
