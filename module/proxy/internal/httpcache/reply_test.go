package httpcache

import (
	"io"
	"maps"
	"mime"
	"mime/multipart"
	"net/http"
	"reflect"
	"strconv"
	"strings"
	"testing"
)

const content = "0123456789"

// text returns the body that a describes, given content as the stored body.
func (a Reply) text() string {
	if a.Whole {
		return content
	}
	var b strings.Builder
	for _, piece := range a.Pieces {
		b.WriteString(piece.Text)
		b.WriteString(content[piece.Offset : piece.Offset+piece.Length])
	}
	return b.String()
}

func TestReplyPreconditions(t *testing.T) {
	for _, test := range []struct {
		section string
		stored  []string
		request []string
		status  int
	}{
		{"9110 13.1.2: same tag", []string{`ETag: "a"`}, []string{`If-None-Match: "a"`}, 304},
		{"9110 13.1.2: another tag", []string{`ETag: "a"`}, []string{`If-None-Match: "b"`}, 200},
		{"9110 13.1.2: one of several, weakly", []string{`ETag: W/"a"`}, []string{`If-None-Match: "x,y", "a"`}, 304},
		{
			"9110 13.1.2: on several lines", []string{`ETag: "a"`},
			[]string{`If-None-Match: "x"`, `If-None-Match: W/"a"`}, 304,
		},
		{"9110 13.1.2: anything", nil, []string{"If-None-Match: *"}, 304},
		{"9110 13.1.3: changed earlier", []string{"Last-Modified: {-60}"}, []string{"If-Modified-Since: {-60}"}, 304},
		{"9110 13.1.3: changed later", []string{"Last-Modified: {-60}"}, []string{"If-Modified-Since: {-61}"}, 200},
		{"9110 13.1.3: no date", []string{"Last-Modified: {-60}"}, []string{"If-Modified-Since: now"}, 200},
		{
			"9111 4.3.2: Date in place of Last-Modified", []string{"Date: {-60}"}, []string{"If-Modified-Since: {-60}"},
			304,
		},
		{
			"9110 13.2.2: If-None-Match is stronger", []string{`ETag: "a"`, "Last-Modified: {-60}"},
			[]string{`If-None-Match: "b"`, "If-Modified-Since: {+0}"}, 200,
		},
		{"9110 13.1.1: If-Match is for origins", []string{`ETag: "a"`}, []string{`If-Match: "b"`}, 200},
		{
			"9110 13.2.2: conditions before ranges", []string{`ETag: "a"`},
			[]string{`If-None-Match: "a"`, "Range: bytes=0-1"}, 304,
		},
	} {
		t.Run(test.section, func(t *testing.T) {
			r := mustStore(t, New(Options{}), append(test.stored, "Cache-Control: max-age=600")...)
			if a := r.Reply(http.Header{}, "GET", fields(test.request...), 10, noon); a.Status != test.status {
				t.Errorf("status %d, want %d", a.Status, test.status)
			}
		})
	}
}

// See RFC 9110, section 15.4.5.
func TestReplyNotModifiedFields(t *testing.T) {
	r := mustStore(t, New(Options{}), "Cache-Control: max-age=60", `ETag: "a"`, "Last-Modified: {-60}", "Vary: Accept",
		"Date: {+0}", "Expires: {+60}", "Content-Location: /x", "Content-Type: text/plain",
		"Content-Encoding: gzip", "Content-Length: 10")
	header := http.Header{}
	r.Reply(header, "GET", fields(`If-None-Match: "a"`), 10, after(7))
	want := fields("Age: 7", "Cache-Control: max-age=60", `ETag: "a"`, "Vary: Accept", "Date: {+0}", "Expires: {+60}",
		"Content-Location: /x")
	if !reflect.DeepEqual(header, want) {
		t.Errorf("fields %v, want %v", header, want)
	}
}

// See RFC 9110, section 14.
func TestReplyRanges(t *testing.T) {
	const whole, tag = `200 "" 10 0123456789`, `ETag: "a"`
	for _, test := range []struct {
		about   string
		request []string
		want    string // status, Content-Range, Content-Length and body
	}{
		{"first bytes", []string{"Range: bytes=0-1"}, `206 "bytes 0-1/10" 2 01`},
		{"middle", []string{"Range: Bytes = 3-3"}, `206 "bytes 3-3/10" 1 3`},
		{"rest", []string{"Range: bytes=7-"}, `206 "bytes 7-9/10" 3 789`},
		{"last bytes", []string{"Range: bytes=-2"}, `206 "bytes 8-9/10" 2 89`},
		{"more than there is", []string{"Range: bytes=8-99999999999999999999"}, `206 "bytes 8-9/10" 2 89`},
		{"more last bytes than there are", []string{"Range: bytes=-99"}, `206 "bytes 0-9/10" 10 0123456789`},
		{"past the end", []string{"Range: bytes=10-"}, `416 "bytes */10" 0 `},
		{"the last 0 bytes", []string{"Range: bytes=-0"}, `416 "bytes */10" 0 `},
		{"one of two", []string{"Range: bytes=2-3, 20-"}, `206 "bytes 2-3/10" 2 23`},
		{"another unit", []string{"Range: lines=0-1"}, whole},
		{"backwards", []string{"Range: bytes=3-2"}, whole},
		{"nonsense", []string{"Range: bytes=a-b"}, whole},
		{"nothing", []string{"Range: bytes="}, whole},
		{"a negative first byte", []string{"Range: bytes=--1"}, whole},
		{"more in sum than the whole", []string{"Range: bytes=0-9,0-9"}, whole},
		{"too many", []string{"Range: bytes=" + strings.Repeat("20-,", maxRanges+1)}, whole},
		{"twice", []string{"Range: bytes=0-1", "Range: bytes=0-1"}, whole},
		{"13.1.5: If-Range, same tag", []string{"Range: bytes=0-1", `If-Range: "a"`}, `206 "bytes 0-1/10" 2 01`},
		{"13.1.5: If-Range, another tag", []string{"Range: bytes=0-1", `If-Range: "b"`}, whole},
		{"13.1.5: If-Range, a weak tag", []string{"Range: bytes=0-1", `If-Range: W/"a"`}, whole},
		{"13.1.5: If-Range, same date", []string{"Range: bytes=0-1", "If-Range: {-60}"}, `206 "bytes 0-1/10" 2 01`},
		{"13.1.5: If-Range, a later date", []string{"Range: bytes=0-1", "If-Range: {-59}"}, whole},
	} {
		t.Run(test.about, func(t *testing.T) {
			r := mustStore(t, New(Options{}), "Cache-Control: max-age=60", tag, "Last-Modified: {-60}", "Date: {+0}")
			header := http.Header{}
			a := r.Reply(header, "GET", fields(test.request...), int64(len(content)), noon)
			got := strings.Join([]string{strconv.Itoa(a.Status), strconv.Quote(header.Get("Content-Range")),
				header.Get("Content-Length"), a.text()}, " ")
			if got != test.want {
				t.Errorf("Reply = %s, want %s", got, test.want)
			}
		})
	}
}

func TestReplyIgnoresWeakIfRangeDate(t *testing.T) {
	r := mustStore(t, New(Options{}), "Cache-Control: max-age=60", "Last-Modified: {+0}", "Date: {+0}")
	if a := r.Reply(http.Header{}, "GET", fields("Range: bytes=0-1", "If-Range: {+0}"), 10, noon); a.Status != 200 {
		t.Errorf("status = %d, want 200", a.Status) // RFC 9110, section 8.8.2.2
	}
}

// See RFC 9110, section 14.6.
func TestReplyMultipleRanges(t *testing.T) {
	r := mustStore(t, New(Options{}), "Cache-Control: max-age=60", "Content-Type: text/plain")
	header := http.Header{}
	a := r.Reply(header, "GET", fields("Range: bytes=0-1,-1"), int64(len(content)), noon)
	length := strconv.Itoa(len(a.text()))
	if a.Status != 206 || header.Get("Content-Length") != length || header.Get("Content-Range") != "" {
		t.Errorf("got status %d, header %v; want 206, Content-Length %s and no Content-Range", a.Status, header, length)
	}
	kind, parameters, err := mime.ParseMediaType(header.Get("Content-Type"))
	if err != nil || kind != "multipart/byteranges" {
		t.Fatalf("media type = %s, %v, want multipart/byteranges", kind, err)
	}
	reader := multipart.NewReader(strings.NewReader(a.text()), parameters["boundary"])
	for _, want := range []struct{ where, text string }{{"bytes 0-1/10", "01"}, {"bytes 9-9/10", "9"}} {
		part, err := reader.NextPart()
		if err != nil {
			t.Fatal(err)
		}
		text, err := io.ReadAll(part)
		if err != nil || string(text) != want.text || part.Header.Get("Content-Range") != want.where ||
			part.Header.Get("Content-Type") != "text/plain" {
			t.Errorf("part = %v %q, %v; want %+v", part.Header, text, err, want)
		}
	}
	if _, err := reader.NextPart(); err != io.EOF {
		t.Errorf("NextPart after the last part = %v, want EOF", err)
	}
}

func TestReplyHead(t *testing.T) {
	r := mustStore(t, New(Options{}), "Cache-Control: max-age=60")
	header := http.Header{}
	a := r.Reply(header, "HEAD", fields("Range: bytes=0-1"), 10, noon) // RFC 9110, section 14.2: Range is for GET
	if a.Status != 200 || a.Whole || a.Pieces != nil || header.Get("Content-Length") != "10" {
		t.Errorf("Reply = %+v with header %v, want 200, no body and Content-Length 10", a, header)
	}
}

func TestReplyIgnoresPreconditionsUnless200(t *testing.T) {
	x := got(404, "Cache-Control: max-age=60", `ETag: "a"`)
	r := New(Options{}).Store(x).Response // RFC 9110, section 13.2.1
	a := r.Reply(http.Header{}, "GET", fields(`If-None-Match: "a"`, "Range: bytes=0-1"), 10, noon)
	if a.Status != 404 || !a.Whole {
		t.Errorf("Reply = %+v, want 404 with the whole body", a)
	}
}

func TestReplyHeadersAreIndependent(t *testing.T) {
	r := mustStore(t, New(Options{}), "Cache-Control: max-age=60", "Via: a", "Via: b", "Via: c")
	before := maps.Clone(r.Header)
	one, two := http.Header{}, http.Header{}
	r.Reply(one, "GET", nil, 10, noon)
	r.Reply(two, "GET", nil, 10, noon)
	one.Add("Via", "one")
	two.Add("Via", "two")
	if one["Via"][3] != "one" || !reflect.DeepEqual(r.Header, before) {
		t.Errorf("header = %v, stored = %v; want the append to affect only its own header", one, r.Header)
	}
}

func BenchmarkReply(b *testing.B) {
	r := mustStore(b, New(Options{}), "Cache-Control: max-age=60", `ETag: "a"`, "Content-Type: text/plain",
		"Vary: Accept", "Date: {+0}")
	request, header := fields("Accept: text/html"), http.Header{}
	b.ReportAllocs()
	for b.Loop() {
		clear(header)
		if r.Reply(header, "GET", request, 10, noon).Status != 200 {
			b.Fatal("status is not 200")
		}
	}
}
