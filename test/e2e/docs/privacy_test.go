//go:build e2e && linux

package docs

import (
	"fmt"
	"strings"
	"testing"

	"klatch/internal/testkit"
)

// TestPrivacy exports and erases a user with the page's commands, and checks what it says of files, logs and metrics.
func TestPrivacy(t *testing.T) {
	testkit.Program(t, "jq")
	if !isolated(t) {
		return
	}
	for _, store := range []string{"sqlite:data/klatch.db", "cluster:data"} {
		for _, encrypted := range []bool{false, true} {
			t.Run(fmt.Sprintf("%.7s encrypted=%t", store, encrypted), func(t *testing.T) {
				p := open(t, "docs/operations/security.md")
				p.blocks = p.section("Personal data")
				testPrivacy(p, store, encrypted)
			})
		}
	}
}

func testPrivacy(p *page, store string, encrypted bool) {
	const (
		name, value = "ann@shop.example", "4-Privet-Drive"
		sessions    = 101 // more than a listing's default limit
	)
	p.sh("export PATH=$PWD/bin:$PATH; umask 077; head -c 32 /dev/urandom | base64 > store.key")
	if strings.HasPrefix(store, "cluster:") {
		p.sh("klatch init data")
	}
	serve := "klatch serve --log.level debug --store " + store
	if encrypted {
		serve += " --store.key-file store.key"
	}
	p.serve("{ " + serve + " 2>log; }")
	create := `curl -fsS http://127.0.0.1:7070/v1/sessions -d '{"user":%q,"attributes":{"address":%q}}'`
	p.sh(fmt.Sprintf("for i in $(seq %d); do "+create+"; done", sessions, name, value))
	p.sh(fmt.Sprintf(create, "bob", "elsewhere"))

	export := p.replace(p.next("sh"), " ann", " "+name)
	p.run(export)
	p.run(fmt.Sprintf("jq -r .attributes.address values.json | uniq -c # %d %s", sessions, value))
	p.run(p.replace(p.next("sh"), " ann", " "+name))
	p.run(export)
	p.run("wc -c < values.json # 0\nklatch user list -o json | jq -r '.users[].name' # bob")

	p.sh("curl -fsS http://127.0.0.1:7071/metrics > metrics")
	for _, claim := range []struct {
		path, text string
		readable   bool
	}{
		{"data", name, true}, {"data", value, !encrypted},
		{"log", name, true}, {"log", value, false},
		{"metrics", name, false}, {"metrics", value, false},
	} {
		files := p.sh(fmt.Sprintf("grep -rlF %s %s || test $? = 1", claim.text, claim.path))
		if got := files != ""; got != claim.readable {
			p.Errorf("%s is readable in %s: %t, want %t", claim.text, claim.path, got, claim.readable)
		}
	}
}
