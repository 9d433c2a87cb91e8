package rules

import (
	"strings"
	"testing"
	"time"

	"klatch/proto"
)

func TestStampsDifferReally(t *testing.T) {
	const token, other = `"ya29.a0AfH6SMBx-7kQ"`, `"ya29.Zq1_u8PLm2-xWv3"`
	long := func(letter string) string { return `"` + strings.Repeat(letter, maxStampBytes) + `"` }
	now := time.Unix(1_800_000_000, 0) // 2027-01-15T08:00:00Z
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
		{token, other, false},
		{`{"a":` + token + `,"expires_in":3599,"s":[1]}`, `{"s":[1],"expires_in":3600,"a":` + other + `}`, false},
		{`"{\"seen\": 1799999990}"`, `"{\"seen\": 1800000000}"`, false},
		{`[1]`, `[1]`, false},

		{`1`, `2`, true},
		{`1000000000`, `1000000001`, true},
		{`0`, `1800000000`, true},
		{`"2027-01-20"`, `"2027-01-21"`, true},
		{`"1999-01-15T07:59:00Z"`, `"2027-01-15T08:00:00Z"`, true},
		{`"fifteen-letters"`, `"fifteen-letterz"`, true},
		{`"a sentence of some length"`, `"a sentence of some lengtz"`, true},
		{`"item1-item2-item3"`, `"item1-item2-item3-4"`, true},
		{`"bWlsayx0ZWEsY29mZmVl"`, `"Y2FrZSxtaWxrLHRlYSxjb2ZmZWU="`, true},
		{`[` + token + `]`, `[` + other + `]`, true},
		{`{}`, `{"a":` + token + `}`, true},
		{`{"a":` + token + `}`, `{"b":` + token + `}`, true},
		{`{"a":` + token + `,"n":1}`, `{"a":` + other + `,"n":2}`, true},
		{`{"a":1}`, `[1]`, true},
		{`"{\"seen\": 1799999990}"`, `"1800000000"`, true},
		{token, `null`, true},
		{token, ``, true},
		{``, token, true},
		{long("a"), long("b"), true},
	} {
		attributes := func(text string) (a proto.Attributes) {
			if text == "" {
				return a
			}
			return a.With(map[string]proto.Attribute{"x": jsonValue([]byte(text))}, nil)
		}
		before, after := attributes(c.before), attributes(c.after)
		if got := (stamps{now: now}).differReally("x", before, after); got != c.real {
			t.Errorf("differReally(%.60s, %.60s) = %v, want %v", c.before, c.after, got, c.real)
		}
		marked := stamps{now: now, marked: []string{"x"}}
		if got, want := marked.differReally("x", before, after), c.after == ""; got != want {
			t.Errorf("differReally(%.60s, %.60s) of a marked write = %v, want %v", c.before, c.after, got, want)
		}
	}
}
