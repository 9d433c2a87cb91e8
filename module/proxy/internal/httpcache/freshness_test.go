package httpcache

import (
	"net/http"
	"strings"
	"testing"
	"time"
)

func TestFreshness(t *testing.T) {
	const day = 24 * 3600
	for _, test := range []struct {
		section string
		header  []string
		ttl     int // expected TTL on arrival, in seconds
	}{
		{"9111 4.2.1: s-maxage first", []string{"Cache-Control: max-age=10, s-maxage=60", "Expires: {+5}"}, 60},
		{"9111 4.2.1: s-maxage first, in any order", []string{"Cache-Control: s-maxage=60, max-age=10"}, 60},
		{
			"9111 4.2.1: s-maxage first, on any line",
			[]string{"Cache-Control: max-age=10", "Cache-Control: s-maxage=60"}, 60,
		},
		{"9111 4.2.1: then max-age", []string{"Cache-Control: max-age=10", "Expires: {+60}"}, 10},
		{"9111 4.2.1: then Expires minus Date", []string{"Date: {+100}", "Expires: {+160}"}, 60},
		{"9111 4.2.1: Expires without Date", []string{"Expires: {+60}"}, 60},
		{"9111 4.2.1: Expires with an invalid Date", []string{"Date: foo", "Expires: {+60}"}, 60},
		{"9111 4.2.1: the first of two max-age", []string{"Cache-Control: max-age=10, max-age=60"}, 10},
		{"9111 4.2.1: an invalid time counts as 0", []string{"Cache-Control: max-age=60x", "Expires: {+60}"}, 0},
		{"9111 1.2.2: a fraction", []string{"Cache-Control: max-age=60.0"}, 0},
		{"9111 1.2.2: a sign", []string{"Cache-Control: max-age=-60"}, 0},
		{"9111 1.2.2: single quotes", []string{"Cache-Control: max-age='60'"}, 0},
		{"9111 1.2.2: leading zeros", []string{"Cache-Control: max-age=0060"}, 60},
		{
			"9111 1.2.2: a large number counts as MaxLifetime",
			[]string{"Cache-Control: max-age=99999999999999999999999"}, 29 * day,
		},
		{"9111 5.2: quoted", []string{`Cache-Control: max-age="60"`}, 60},
		{
			"9111 5.2: in another directive's quotes",
			[]string{`Cache-Control: x="max-age=60, \", max-age=70", max-age=10`}, 10,
		},
		{"9111 5.2: any case", []string{"Cache-Control: MAX-Age=60"}, 60},
		{"9111 5.2: no space around the sign", []string{"Cache-Control: max-age =60"}, 0},
		{"9111 5.2: no space around the sign", []string{"Cache-Control: max-age= 60"}, 0},
		{"9110 5.6.1: empty members", []string{"Cache-Control: ,, max-age=60 ,"}, 60},
		{"9111 5.3: an invalid Expires is in the past", []string{"Expires: 0"}, 0},
		{"9110 5.6.7: obsolete dates", []string{"Expires: Monday, 04-May-26 12:01:00 GMT"}, 60},
		{"9110 5.6.7: obsolete dates", []string{"Expires: Mon May  4 12:01:00 2026"}, 60},
		{"9111 4.2.2: a tenth of the time since the change", []string{"Last-Modified: {-600}"}, 60},
		{"9111 4.2.2: at most a day", []string{"Last-Modified: {-999999999}"}, day},
		{"9111 4.2.2: only without explicit times", []string{"Last-Modified: {-600}", "Expires: 0"}, 0},
		{"9111 4.2.3: Age", []string{"Cache-Control: max-age=60", "Age: 20"}, 40},
		{"9111 4.2.3: Date", []string{"Cache-Control: max-age=60", "Date: {-20}"}, 40},
		{"9111 4.2.3: the greater of both", []string{"Cache-Control: max-age=60", "Date: {-20}", "Age: 30"}, 30},
		{"9111 4.2.3: a fast clock", []string{"Cache-Control: max-age=60", "Date: {+20}"}, 60},
		{
			"9213 2.2: the targeted field alone",
			[]string{"CDN-Cache-Control: max-age=60", "Cache-Control: max-age=10, no-store"}, 60,
		},
	} {
		t.Run(test.section, func(t *testing.T) {
			r := New(Options{}).Restore(Head{Status: 200, Header: fields(test.header...), Requested: noon,
				Received: noon})
			if got, want := r.TTL(noon), time.Duration(test.ttl)*time.Second; got != want {
				t.Errorf("%q is fresh for %s, want %s", test.header, got, want)
			}
		})
	}
}

func TestAgeIncludesResponseDelay(t *testing.T) {
	x := got(200, "Cache-Control: max-age=60", "Age: 5")
	x.Received = after(3)
	r := New(Options{}).Store(x).Response
	if age := r.Age(after(4)); age != 9*time.Second { // RFC 9111, section 4.2.3: Age + response_delay + resident_time
		t.Errorf("age %s, want 9s", age)
	}
}

// See RFC 9111, section 5.1.
func TestAgeUsesFirstMember(t *testing.T) {
	for lines, want := range map[string]time.Duration{
		"abc": 0, "-1": 0, "7.0": 0, "7;x=1": 0, "": 0, "abc, 7": 0, "0, 7": 0, "7, 0": 7, "7\n9": 7, ", 7": 7,
	} {
		header := http.Header{"Age": strings.Split(lines, "\n")}
		r := New(Options{}).Restore(Head{Status: 200, Header: header, Requested: noon, Received: noon})
		if got := r.Age(noon); got != want*time.Second {
			t.Errorf("Age %q = %s, want %s", lines, got, want*time.Second)
		}
	}
}

// See RFC 9110, section 5.6.7, and RFC 9111, sections 4.2 and 5.3.
func TestExpiresIsParsedStrictly(t *testing.T) {
	for date, valid := range map[string]bool{
		"Thu, 18 Aug 2050 02:01:18 GMT": true, "THU, 18 AUG 2050 02:01:18 gMT": true,
		"Mon, 18 Aug 2050 02:01:18 GMT": true, "Thursday, 18-Aug-50 02:01:18 GMT": true,
		"Mon Aug  8 02:01:18 2050": true, "Mon Aug 08 02:01:18 2050": true,

		"Thu, 18  Aug  2050 02:01:18 GMT": false, "Thu, 18 Aug 2050 2:01:18 GMT": false,
		"Thu, 18 Aug 2050 02:01:18.5 GMT": false, "Thu, 18 Aug 2050 02:01:18 UTC": false,
		"Thursday, 18-Aug-50 02:01:18 EST": false, "Thu, 18 Aug 2050 02:01:18": false,
		"Thu 18 Aug 2050 02:01:18 GMT": false, "Thu, 18 Aug 50 02:01:18 GMT": false,
		"Thu, 18-Aug-2050 02:01:18 GMT": false, "Mon Aug 8 02:01:18 2050": false, "Mon Aug  8 02:01:18 2050 GMT": false,
	} {
		if fresh := New(Options{}).Store(got(200, "Expires: "+date)).Shared; fresh != valid {
			t.Errorf("Expires %q: fresh = %t, want %t", date, fresh, valid)
		}
	}
	lines := []string{httpDate(noon)}
	if n := testing.AllocsPerRun(10, func() { parseDate(lines) }); n != 0 {
		t.Errorf("parseDate allocates %v times, want 0", n)
	}
}
