package module

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestBalancersStripSpoofedHeaders checks all configurations in deploy against one list, including those that make
// balancers cannot run.
func TestBalancersStripSpoofedHeaders(t *testing.T) {
	spoofed, err := os.ReadFile("../e2e/testdata/spoofed-headers.txt")
	if err != nil {
		t.Fatal(err)
	}
	for file, c := range map[string]struct {
		directive string   // captures a name or a glob, a prefix, or a regular expression
		replaced  []string // by the load balancer itself
	}{
		"haproxy/haproxy.cfg": {directive: `http-request del-header (?:(?P<prefix>\S+) -m beg|(?P<regexp>\S+) -m reg)`},
		"caddy/Caddyfile":     {directive: `request_header -(?P<glob>\S+)`},
		"nginx/klatch.conf":   {directive: `proxy_set_header (?P<glob>\S+) "";`},
		"apache/klatch.conf":  {directive: `RequestHeader unset (?P<glob>\S+)`},
		"envoy/envoy.yaml":    {directive: `- (?P<glob>[A-Z][\w-]+)`},
		"traefik/klatch.yml":  {`(?P<glob>\S+): ""`, []string{"X-Forwarded-Port", "X-Real-IP"}},
	} {
		text, err := os.ReadFile(root + "/deploy/" + file)
		if err != nil {
			t.Fatal(err)
		}
		directive, patterns := regexp.MustCompile(`(?m)^\s*`+c.directive+`$`), slices.Clone(c.replaced)
		for _, match := range directive.FindAllSubmatchIndex(text, -1) {
			part := func(name string) string { return string(directive.Expand(nil, []byte(name), text, match)) }
			if prefix := part("$prefix"); prefix != "" {
				patterns = append(patterns, prefix+".*")
			} else {
				patterns = append(patterns, strings.ReplaceAll(part("$glob"), "*", ".*"))
			}
			if expression := part("$regexp"); expression != "" {
				patterns = append(patterns, ".*(?:"+expression+").*")
			}
		}
		stripped := regexp.MustCompile("(?i)^(?:" + strings.Join(patterns, "|") + ")$")
		if stripped.MatchString("Accept") {
			t.Errorf("%s strips Accept", file)
		}
		for name := range strings.FieldsSeq(string(spoofed)) {
			if !stripped.MatchString(name) {
				t.Errorf("%s does not strip %s", file, name)
			}
		}
	}
}
