package module

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// matchedTexts lists the log messages and untyped errors of other projects that klatch recognizes by their text.
var matchedTexts = []struct {
	file     string // that matches them
	upstream string // the module or standard package that produces them
	texts    []string
}{
	{"cluster/reject.go", "github.com/hashicorp/memberlist", []string{
		"with unacceptable label", "Decrypt packet failed", "no installed keys could decrypt", "is incompatible",
		"label header", "Failed to decode", "not supported", "invalid msgType", "missing message type",
		"packet too short", "encryption is configured but",
	}},
	{"cluster/logging.go", "github.com/hashicorp/memberlist", []string{
		"Failed fallback TCP ping", "Got ping for unexpected node", "Push/Pull with", "Failed to send ", "from=",
	}},
	{"cluster/seeds.go", "github.com/hashicorp/memberlist", []string{
		"could decrypt", "is not encrypted", "is incompatible",
	}},
	{"store/internal/remote/log.go", "go.etcd.io/etcd/server", []string{
		`"slow fdatasync"`, `"apply request took too long"`, `"failed to apply request"`,
		`"failed to update storage version"`, `"rejecting promote learner: learner is not ready"`,
		`"leader failed to send out heartbeat on time; took too long, leader is overloaded likely from slow disk"`,
	}},
	{"store/internal/remote/log.go", "go.etcd.io/etcd/pkg/v3/traceutil", []string{`"trace"`}},
	{"store/etcd/errors.go", "go.etcd.io/raft", []string{"raft proposal dropped"}},
	{"store/etcd/errors.go", "go.etcd.io/etcd/api", []string{"not supported for learner"}},
	{"store/etcd/errors.go", "google.golang.org/grpc", []string{"larger than max", "Error while dialing"}},
	{"store/etcd/cause.go", "google.golang.org/grpc", []string{"latest balancer error: ", "Error while dialing"}},
	{"store/couchbase/explain.go", "crypto/tls", []string{`"remote error"`}},
	{"server/listener.go", "net/http", []string{"Accept error"}},
	{"module/proxy/internal/caching/gateway.go", "net/http", []string{"HTTP/1.x transport connection broken"}},
	{"module/redis/internal/resp/script/pool.go", "github.com/yuin/gopher-lua", []string{
		`stack overflow"`, `registry overflow"`,
	}},
}

// Many of the messages are hard to provoke, so this test looks for them in the source. See
// docs/contributing/private-details.md.
func TestMatchedTextsExistUpstream(t *testing.T) {
	files := listDeps(t, "-f", "{{range .GoFiles}}{{$.ImportPath}} {{$.Dir}}/{{.}}\n{{end}}", "./cmd/klatch")
	for _, m := range matchedTexts {
		var source strings.Builder
		for _, line := range files {
			if pkg, file, _ := strings.Cut(line, " "); under(pkg, m.upstream) {
				code, err := os.ReadFile(file)
				if err != nil {
					t.Fatal(err)
				}
				source.Write(code)
			}
		}
		for _, text := range m.texts {
			if len(matches(t, m.file, "("+regexp.QuoteMeta(text)+")")) == 0 {
				t.Errorf("%s does not contain %#q; update matchedTexts", m.file, text)
			}
			if !strings.Contains(source.String(), text) {
				t.Errorf("%s matches %#q, which %s no longer contains", m.file, text, m.upstream)
			}
		}
	}
}

// A new version of gocb may bring a new root certificate for Capella.
func TestCapellaCAMatchesGocb(t *testing.T) {
	const certificate = `-----BEGIN CERTIFICATE-----[^-]+`
	var want []string
	for _, file := range listDeps(t, "-f", "{{range .GoFiles}}{{$.Dir}}/{{.}}\n{{end}}", "./store/couchbase") {
		if !strings.Contains(file, "github.com/couchbase/gocbcore/") {
			continue
		}
		code, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		want = append(want, regexp.MustCompile(certificate).FindAllString(string(code), -1)...)
	}
	if got := matches(t, "store/couchbase/capella.go", "("+certificate+")"); !slices.Equal(got, want) {
		t.Errorf("store/couchbase/capella.go has the certificates %q, want gocb's: %q", got, want)
	}
}
