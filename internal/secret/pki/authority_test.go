package pki

import (
	"crypto/tls"
	"crypto/x509"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

var start = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// provision runs Provision in the current directory, and returns the files that it has written.
func provision(now time.Time, lists ...string) (written string, err error) {
	opts := Options{CADir: "ca", CertsDir: "certs", Now: now, Report: io.Discard}
	for _, list := range lists {
		opts.Subjects = append(opts.Subjects, must(ParseSubject(list)))
	}
	before := map[string]string{}
	for _, path := range must(filepath.Glob("*/*")) {
		before[path] = string(must(os.ReadFile(path)))
	}
	err = Provision(opts)
	changed := slices.DeleteFunc(must(filepath.Glob("*/*")), func(path string) bool {
		return before[path] == string(must(os.ReadFile(path)))
	})
	return filepath.ToSlash(strings.Join(changed, " ")), err
}

func TestProvisionWritesOnlyWhatIsDue(t *testing.T) {
	const names = "web1,10.0.0.1"
	for name, c := range map[string]struct {
		after  time.Duration
		remove []string
		list   string
		writes string
		fails  string
	}{
		"repeat":        {after: 274 * day, list: names},
		"renewal":       {after: 276 * day, list: names, writes: "certs/web1.pem"},
		"expired":       {after: 400 * day, list: names, writes: "certs/web1.pem"},
		"early renewal": {remove: []string{"certs/web1.pem"}, list: names, writes: "certs/web1.pem"},
		"new key":       {remove: []string{"certs/web1.key"}, list: names, writes: "certs/web1.key certs/web1.pem"},
		"new name":      {list: names + ",Klatch.example", writes: "certs/web1.pem"},
		"new address":   {list: "web1,fd00::1", writes: "certs/web1.pem"},
		"new node":      {list: "web2", writes: "certs/web2.key certs/web2.pem"},
		"lost CA key":   {remove: []string{"ca/ca.key"}, list: "web2", fails: "restore that file"},
		"wrong CA":      {remove: []string{"ca"}, list: "web2", fails: "use that CA's directory"},
		"old CA":        {after: 3400 * day, list: names, fails: "the CA is valid only until 2039-12-30"},
		"new CA certificate keeps the old ones valid": {
			remove: []string{"ca/ca.pem"}, list: names, writes: "ca/ca.pem certs/ca.pem",
		},
		"old CA, as advised": {
			after: 3400 * day, remove: []string{"ca/ca.pem"}, list: names,
			writes: "ca/ca.pem certs/ca.pem certs/web1.pem",
		},
		"foreign certificate": {
			remove: []string{"ca", "certs/ca.pem"}, list: names,
			writes: "ca/ca.key ca/ca.pem certs/ca.pem", fails: "issued by another CA",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Chdir(t.TempDir())
			must(provision(start, names))
			firstCA := must(os.ReadFile("certs/ca.pem"))
			for _, path := range c.remove {
				os.RemoveAll(path)
			}
			now := start.Add(c.after)
			got, err := provision(now, c.list)
			if got != c.writes || (err == nil) != (c.fails == "") {
				t.Fatalf("wrote %q with error %v, want %q and %q", got, err, c.writes, c.fails)
			}
			if err != nil {
				if !strings.Contains(err.Error(), c.fails) {
					t.Errorf("got %v, want %q", err, c.fails)
				}
				return
			}
			verify(t, firstCA, c.list, now)
			verify(t, must(os.ReadFile("certs/ca.pem")), c.list, now)
		})
	}
}

// verify checks that a client that trusts ca accepts the certificate for each name in list, and on loopback.
func verify(t *testing.T, ca []byte, list string, now time.Time) {
	t.Helper()
	names := strings.Split(list+",localhost,127.0.0.1,::1", ",")
	leaf := must(tls.LoadX509KeyPair("certs/"+names[0]+".pem", "certs/"+names[0]+".key")).Leaf
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	for _, name := range names {
		if _, err := leaf.Verify(x509.VerifyOptions{Roots: roots, DNSName: name, CurrentTime: now}); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	if got, want := leaf.DNSNames[0], names[0]; got != want {
		t.Errorf("the name for discovery is %s, want %s", got, want)
	}
	if len(leaf.AuthorityKeyId) == 0 {
		t.Error("got no authority key identifier, which Python 3.13 requires")
	}
}

func TestParseSubjectRejectsInvalidNames(t *testing.T) {
	for _, list := range []string{
		"", ",", "CA", "../web1", "web_1", "web1:7070", "https://web1", "web1, web_2", "-a", "a..b", "10.0.0.256",
	} {
		if _, err := ParseSubject(list); err == nil {
			t.Errorf("ParseSubject(%q) = nil, want an error", list)
		}
	}
}
