package sessions

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"

	"klatch/bench/internal/report"
	"klatch/internal/loadgen"
)

func TestParseOptionsDefaults(t *testing.T) {
	got, err := parseOptions(nil, io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	want := options{
		base: "http://127.0.0.1:8002", parents: 1, children: 1, attributes: 10, size: 100, updatePercent: 50,
		iterations: 1, operations: 1, output: report.Output{Format: "text"},
	}
	if got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestParseOptionsAllFlags(t *testing.T) {
	const args = "-b http://balancer:8000/ -t 16 -ct 2 -a 20 -s 100 -ur 30 -os 5 -ts 7 -i 3 -ci 4 -d -o json"
	got, err := parseOptions(strings.Fields(args), io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	want := options{
		base: "http://balancer:8000", parents: 16, children: 2, attributes: 20, size: 100, updatePercent: 30,
		iterations: 3, operations: 4, sleepMs: 5, thinkMs: 7, debug: true, output: report.Output{Format: "json"},
	}
	if got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestParseOptionsSituationDefaults(t *testing.T) {
	got, err := parseOptions(strings.Fields("--situations -i 3 --couchbase couchbase://host/b"), io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	if got.parents != 16 || got.iterations != 3 || got.operations != 50 || got.thinkMs != 20 || got.couchbase == "" {
		t.Errorf("unexpected result %+v", got)
	}
}

func TestMainRejectsInvalidOptions(t *testing.T) {
	for args, says := range map[string]string{
		"-t 0":                           "-t 0: use 1 to 10000",
		"-ct 2000":                       "-ct 2000",
		"-t 10000 -ct 1000 -ci 0":        "concurrent threads",
		"-a -1":                          "-a -1",
		"-a 0":                           "-ur 0",
		"-s 2000000":                     "-s 2000000",
		"-ur 101":                        "-ur 101: use 0 to 100",
		"-os 70000":                      "-os 70000",
		"-ts -5":                         "-ts -5",
		"-i 0":                           "-i 0",
		"-t 100 -i 1000 -ci 1000":        "operations in total: at most 10000000",
		"-i x":                           "-i",
		"-unknown":                       "-unknown",
		"-o xml":                         "use text, csv or json",
		"-b ftp://host":                  "use a URL such as",
		"-b 127.0.0.1:8002":              "use a URL such as",
		"-b http://127.0.0.1:8002/?a=b":  "use a URL such as",
		"-b http://127.0.0.1:8002/#here": "use a URL such as",
		"--situations -a 5":              "-a cannot be used with --situations",
		"--couchbase couchbase://host/b": "--couchbase requires --situations",
		"--sticky":                       "require --visitors",
		"-b http://a,http://b":           "require --visitors",
		"--visitors 5 -ct 2":             "-ct cannot be used with --visitors",
		"--visitors 5 -ci 0":             "nothing to measure",
		"--visitors 5 --metrics n1:7071": "use a URL such as",
		"--visitors 1000000":             "operations in total",
		"more":                           `unexpected argument "more"`,
	} {
		var stdout, stderr bytes.Buffer
		_, err := Main(t.Context(), "test", strings.Fields(args), &stdout, &stderr)
		if text := fmt.Sprint(err); !errors.Is(err, loadgen.ErrOptions) || stdout.Len()+stderr.Len() > 0 ||
			strings.Contains(text, "\n") || !strings.Contains(text, says) {
			t.Errorf("%s: Main() = %v with output %q and %q; want only ErrOptions, in one line with %q",
				args, err, stdout.String(), stderr.String(), says)
		}
	}
}

func TestMainHelp(t *testing.T) {
	var stdout, stderr bytes.Buffer
	failed, err := Main(t.Context(), "test", []string{"-h"}, &stdout, &stderr)
	if failed || err != nil || stderr.Len() > 0 {
		t.Errorf("Main() = %t, %v with %q on stderr, want false, nil and nothing", failed, err, stderr.String())
	}
	for _, part := range []string{
		"Examples:", "-b URL", "-t threads", "-ct children", "-a attributes", "-s bytes", "-ur percent",
		"-os ms", "-ts ms", "-i sessions", "-ci operations", "-d", "-o form", "-report file", "-compare file",
	} {
		if !strings.Contains(stdout.String(), part) {
			t.Errorf("output lacks %q:\n%s", part, stdout.String())
		}
	}
}
