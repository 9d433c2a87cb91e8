package resp

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
)

// readAll returns all commands in source and the error that stopped the reader.
func readAll(source io.Reader, known bool) (commands [][]string, err error) {
	r := &reader{source: source, known: known}
	for {
		if err := r.wait(); err != nil {
			return commands, err
		}
		for {
			args, err := r.next(nil)
			if errors.Is(err, errIncomplete) {
				break
			}
			if err != nil {
				return commands, err
			}
			var texts []string
			for _, a := range args {
				texts = append(texts, string(a))
			}
			commands = append(commands, texts)
		}
	}
}

func TestReaderParsesArrayAndInlineCommands(t *testing.T) {
	for input, want := range map[string][][]string{
		"*1\r\n$4\r\nPING\r\n":                              {{"PING"}},
		"*2\r\n$3\r\nGET\r\n$0\r\n\r\n*1\r\n$1\r\nx\r\n":    {{"GET", ""}, {"x"}},
		"*0\r\n*-1\r\n\r\nPING\r\n":                         {{"PING"}},
		"set  a\t'b c' \"\\x41\\n\\\"\" d'e'\r\nping\n":     {{"set", "a", "b c", "A\n\"", "de"}, {"ping"}},
		"*1\r\n$5\r\na\r\nbc\r\n":                           {{"a\r\nbc"}},
		"*2\r\n$1\r\na\r\n$10000\r\n" + long + "\r\nping\n": {{"a", long}, {"ping"}},
	} {
		for name, source := range map[string]io.Reader{"at once": strings.NewReader(input),
			"byte by byte": iotest.OneByteReader(strings.NewReader(input))} {
			got, err := readAll(source, true)
			if err != io.EOF || !slices.EqualFunc(got, want, slices.Equal) {
				t.Errorf("%.60q %s: got %.80q, %v, want %.80q", input, name, got, err, want)
			}
		}
	}
}

var long = strings.Repeat("x", 10000)

func TestReaderReportsProtocolErrors(t *testing.T) {
	for input, want := range map[string]string{
		"*x\r\n":                               "invalid multibulk length",
		"*99999999999999999999\r\n":            "invalid multibulk length",
		"*3000000000\r\n":                      "invalid multibulk length",
		"*1\r\nx":                              "expected '$', got 'x'",
		"*1\r\n$-1\r\n":                        "invalid bulk length",
		"*1\r\n$9223372036854775807\r\n":       "invalid bulk length",
		"*1\r\n$2000000000\r\n":                "invalid bulk length",
		"a 'b\r\n":                             "unbalanced quotes in request",
		"a \"b\"c\r\n":                         "unbalanced quotes in request",
		strings.Repeat("a", maxInline+1):       "too big inline request",
		"*" + strings.Repeat("1", maxInline+1): "too big mbulk count string",
	} {
		if _, err := readAll(strings.NewReader(input), true); err == nil || err.Error() != "Protocol error: "+want {
			t.Errorf("%.60q: %v, want %s", input, err, want)
		}
	}
}

// Anyone can connect, so unauthenticated clients must not be able to use much memory.
func TestReaderLimitsUnauthenticatedClients(t *testing.T) {
	for input, want := range map[string]string{
		"*11\r\n":          "unauthenticated multibulk length",
		"*1\r\n$16385\r\n": "unauthenticated bulk length",
	} {
		if _, err := readAll(strings.NewReader(input), false); err == nil || err.Error() != "Protocol error: "+want {
			t.Errorf("%.60q: %v, want %s", input, err, want)
		}
	}
	r := &reader{source: strings.NewReader("*1\r\n$60000000\r\nabc"), known: true}
	for r.wait() != io.EOF {
		if _, err := r.next(nil); !errors.Is(err, errIncomplete) {
			t.Error(err)
		}
	}
	if cap(r.buf) > 4*readBuffer {
		t.Errorf("a declared length made the reader allocate %d bytes", cap(r.buf))
	}
}

func FuzzReader(f *testing.F) {
	f.Add([]byte("*2\r\n$3\r\nGET\r\n$1\r\na\r\nset a 'b'\r\n"))
	f.Fuzz(func(t *testing.T, input []byte) {
		whole, wholeErr := readAll(bytes.NewReader(input), true)
		parts, partsErr := readAll(iotest.HalfReader(bytes.NewReader(input)), true)
		if wholeErr.Error() != partsErr.Error() || !slices.EqualFunc(whole, parts, slices.Equal) {
			t.Errorf("at once: %q, %v; in parts: %q, %v", whole, wholeErr, parts, partsErr)
		}
	})
}
