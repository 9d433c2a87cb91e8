package rules

import (
	"bytes"
	"embed"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"klatch/module/proxy/internal/origins"
)

//go:embed presets/*.yaml
var presets embed.FS

// Presets returns the names of the presets in alphabetical order.
func Presets() (names []string) {
	files, _ := presets.ReadDir("presets") // embedded, so it exists
	for _, file := range files {
		names = append(names, strings.TrimSuffix(file.Name(), ".yaml"))
	}
	return names
}

// Parse compiles a list of rules from YAML or JSON. It returns nil for an empty document or list. Errors name the rule
// and the field.
func Parse(data []byte) (*List, error) {
	written, err := parseRules(data)
	if err != nil || len(written) == 0 {
		return nil, err
	}
	l := &List{text: encode(written)}
	if len(l.text) > MaxBytes {
		return nil, errTooLarge
	}
	for _, r := range written {
		if r.onResponse() && r.Bypass != nil && !*r.Bypass && !slices.ContainsFunc(l.rules, (*rule).bypassesResponse) {
			return nil, fmt.Errorf("%s: bypass: false comes too late if it depends on the response; "+
				"match the request instead, or give the rule that bypasses an unless", r.label)
		}
		expanded, err := r.expand()
		if err != nil {
			return nil, err
		}
		l.rules = append(l.rules, expanded...)
		if len(l.rules) > MaxRules {
			return nil, fmt.Errorf("use at most %d rules, including those of presets", MaxRules)
		}
	}
	l.compile()
	return l, nil
}

func (r *rule) bypassesResponse() bool { return r.onResponse() && isTrue(r.Bypass) }

var errTooLarge = fmt.Errorf("the rules exceed %d KiB", MaxBytes>>10)

// expand returns the rules of r's preset, or else r itself.
func (r *rule) expand() ([]*rule, error) {
	if r.Preset == "" {
		return []*rule{r}, nil
	}
	data, err := presets.ReadFile("presets/" + r.Preset + ".yaml")
	if err != nil {
		return nil, err
	}
	expanded, err := parseRules(data)
	for _, one := range expanded {
		one.label = r.Preset + "/" + one.Name
	}
	return expanded, err
}

func parseRules(data []byte) ([]*rule, error) {
	if len(data) > MaxBytes {
		return nil, errTooLarge
	}
	var document yaml.Node
	decoder := yaml.NewDecoder(bytes.NewReader(data))
	switch err := decoder.Decode(&document); {
	case errors.Is(err, io.EOF):
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("%w (a pattern needs quotes if it begins with * or contains ?)", err)
	case !errors.Is(decoder.Decode(new(yaml.Node)), io.EOF):
		return nil, errors.New("unexpected text after the list of rules")
	}
	list := document.Content[0]
	if list.Kind == yaml.MappingNode && len(list.Content) == 2 && list.Content[0].Value == "rules" {
		list = list.Content[1] // copied from a configuration file
	}
	if isNull(list) {
		return nil, nil
	}
	if list.Kind != yaml.SequenceNode {
		return nil, errors.New(`give a list of rules, such as [{"preset": "tracking"}]`)
	}
	rules := make([]*rule, len(list.Content))
	for i, node := range list.Content {
		r := &rule{label: "rule " + strconv.Itoa(i+1)}
		if name := nameOf(node); name != "" {
			r.label += fmt.Sprintf(" (%.*s)", maxNameBytes, name)
		}
		if err := r.parse(node); err != nil {
			return nil, fmt.Errorf("%s: %w", r.label, err)
		}
		rules[i] = r
	}
	return rules, nil
}

// nameOf returns the name of a rule that is not yet parsed, or "".
func nameOf(node *yaml.Node) string {
	for i := 0; node.Kind == yaml.MappingNode && i < len(node.Content); i += 2 {
		if node.Content[i].Value == "name" {
			name, _ := scalar(node.Content[i+1])
			return name
		}
	}
	return ""
}

func (r *rule) parse(node *yaml.Node) (err error) {
	err = object(map[string]parser{
		"preset": text(&r.Preset, checkPreset),
		"name":   text(&r.Name, checkLength),
		"match":  r.Match.parser(),
		"unless": r.Unless.parser(),

		"bypass":                  boolean(&r.Bypass),
		"ttl":                     seconds(&r.TTL),
		"default-ttl":             seconds(&r.DefaultTTL),
		"max-ttl":                 seconds(&r.MaxTTL),
		"stale-while-revalidate":  seconds(&r.StaleWhileRevalidate),
		"stale-if-error":          seconds(&r.StaleIfError),
		"ignore-query":            list(&r.IgnoreQuery, checkName),
		"keep-query":              listOrNone(&r.KeepQuery, checkName),
		"ignore-cookies":          list(&r.IgnoreCookies, checkName),
		"keep-cookies":            listOrNone(&r.KeepCookies, checkName),
		"key-cookies":             list(&r.KeyCookies, checkName),
		"ignore-no-cache":         boolean(&r.IgnoreNoCache),
		"vary":                    list(&r.Vary, checkVary),
		"tags":                    list(&r.Tags, checkTag),
		"set-request-headers":     headers(&r.SetRequestHeaders, checkHeader),
		"remove-request-headers":  list(&r.RemoveRequestHeaders, checkHeader),
		"set-response-headers":    headers(&r.SetResponseHeaders, checkSetResponseHeader),
		"remove-response-headers": list(&r.RemoveResponseHeaders, checkResponseHeader),
		"origin":                  list(&r.Origin, func(url string) (string, error) { return url, nil }),
		"invalidate":              boolean(&r.Invalidate),
		"purge-tags":              list(&r.PurgeTags, checkTag),
	})(node)
	if err != nil {
		return err
	}
	if r.origins, err = origins.Parse(r.Origin...); err != nil {
		return fmt.Errorf("origin: %w", err)
	}
	if r.Preset != "" && len(node.Content) > 2 {
		return errors.New("preset: allows no other fields; adjust a preset with rules that follow it. " +
			"To limit it to one host, give that host a tenant of its own (klatch tenant)")
	}
	return r.validate()
}

func (c *conditions) parser() parser {
	return object(map[string]parser{
		"host":            list(&c.Host, checkHost),
		"path":            list(&c.Path, checkPath),
		"query":           list(&c.Query, checkPair),
		"method":          list(&c.Method, checkMethod),
		"cookie":          list(&c.Cookie, checkPair),
		"header":          list(&c.Header, checkHeaderPair),
		"status":          list(&c.Status, checkStatus),
		"type":            list(&c.Type, checkType),
		"response-header": list(&c.ResponseHeader, checkHeaderPair),
	})
}

// validate rejects combinations of fields that would not do what they seem to.
func (r *rule) validate() error {
	for _, c := range []*conditions{&r.Match, &r.Unless} {
		if slices.Contains(c.Method, "HEAD") && !slices.Contains(c.Method, "GET") {
			return errors.New("method: HEAD shares the cache with GET; use GET, which matches both")
		}
		if (r.IgnoreQuery != nil || r.KeepQuery != nil) && (c.Cookie != nil || c.Header != nil) {
			return errors.New("ignore-query and keep-query cannot depend on a cookie or header, " +
				"because a purge has only the URL")
		}
	}
	switch early := encode(r.requestActions); {
	case r.Preset == "" && encode(r.actions) == "{}":
		return errors.New("add an action, such as bypass or ttl")
	case r.onResponse() && early != "{}":
		field, _, _ := strings.Cut(early[len(`{"`):], `"`)
		return fmt.Errorf("%s: acts on the request, so it cannot depend on status, type or response-header", field)
	case r.PurgeTags != nil && r.Match.Status == nil && r.Match.ResponseHeader == nil:
		return errors.New("purge-tags: match the status or response-header that shows that the origin " +
			"accepted the write; any client can send a matching request")
	case len(r.PurgeTags) > MaxPurgeTags:
		return fmt.Errorf("purge-tags: use at most %d tags", MaxPurgeTags)
	}
	return nil
}

// MaxPurgeTags limits the tags that one rule purges.
const MaxPurgeTags = 16

// A parser reads the value of a field into a variable.
type parser func(*yaml.Node) error

// object returns a parser for a mapping with the given fields, all of which are optional.
func object(fields map[string]parser) parser {
	return func(node *yaml.Node) error {
		return eachField(node, func(name string, value *yaml.Node) error {
			if parse := fields[name]; parse != nil {
				return parse(value)
			}
			return fmt.Errorf("unknown field; use %s", strings.Join(slices.Sorted(maps.Keys(fields)), ", "))
		})
	}
}

// eachField calls do for each field of a mapping, and prefixes its error with the field's name.
func eachField(node *yaml.Node, do func(name string, value *yaml.Node) error) error {
	if node.Kind != yaml.MappingNode || len(node.Content) == 0 {
		return errors.New("give one or more fields in the form name: value")
	}
	seen := map[string]bool{}
	for i := 0; i < len(node.Content); i += 2 {
		name, err := scalar(node.Content[i])
		if err != nil {
			return err
		}
		if seen[strings.ToLower(name)] {
			return fmt.Errorf("%.*s: given twice", maxNameBytes, name)
		}
		seen[strings.ToLower(name)] = true
		if err := do(name, node.Content[i+1]); err != nil {
			return fmt.Errorf("%.*s: %w", maxNameBytes, name, err)
		}
	}
	return nil
}
