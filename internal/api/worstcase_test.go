//go:build !race

package api

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.yaml.in/yaml/v3"

	"klatch/internal/platform"
	"klatch/internal/sessiondb"
	"klatch/internal/testkit"
	"klatch/internal/testkit/sockettest"
	"klatch/proto"
)

var worstBytes = flag.Int("worst.bytes", 256<<10, "the size of the generated request bodies, up to 900000")

const (
	// worstFactor is how many times as long a request may take as encoding/json needs for a flat object of its size.
	worstFactor = 15
	// worstParameterBytes is close to the limit on the request line and headers.
	worstParameterBytes = 60 << 10
)

// The cases derive from the OpenAPI file, so they include every field and parameter that is added to it.
func TestWorstCaseRequestsTakeLittleCPU(t *testing.T) {
	testkit.Integration(t)
	spec := readSpecification(t)
	flat := []byte(numbered(fill(`{%s}`, `"#":1`, *worstBytes/8)))
	const rounds = 20
	limit := worstFactor * cpuTime(func() {
		for range rounds {
			_ = json.Unmarshal(flat, new(any))
		}
	}) / rounds

	routes := Scopes(nil)
	for _, route := range slices.Sorted(maps.Keys(routes)) {
		_, hasTwin := routes[strings.Replace(route, "/v1/sessions/{id}", "/v1/session", 1)]
		if slices.Contains(needNode, route) || hasTwin && strings.Contains(route, "/v1/sessions/{id}/") {
			continue
		}
		for name, req := range spec.worstRequests(route) {
			t.Run(route+" "+name, func(t *testing.T) {
				took, status := req.measure(t)
				for retries := 2; took > limit && retries > 0; retries-- { // garbage collection adds noise
					took, status = req.measure(t)
				}
				t.Logf("took %s of CPU time, with status %d", took, status)
				if took > limit || status == http.StatusInternalServerError {
					t.Errorf("want at most %s, and no internal error", limit)
				}
			})
		}
	}
}

func cpuTime(do func()) time.Duration {
	before := platform.CPUTime()
	do()
	return platform.CPUTime() - before
}

// worstRequest is a request with one extreme input.
type worstRequest struct {
	route, body string
	header      http.Header
	message     string // if set, it is sent on a WebSocket instead
}

// measure returns the CPU time and status of a request for a session that has just been rotated, and has a wide and
// deep attribute. It repeats a request that succeeds, so that the input also meets itself.
func (req worstRequest) measure(t *testing.T) (worst time.Duration, status int) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		if req.message != "" {
			s := sockettest.Open(t, r.server, nil)
			worst = cpuTime(func() {
				s.SendRaw(req.message)
				response, _ := s.Next() // the node may close the socket
				status = response.Status
			})
			return
		}
		r.api.Service.Tenants.(only).Sessions = *r.manager.ForTenant(proto.DefaultTenant, sessiondb.Settings{})
		stored := numbered(nest(fill(`{%s}`, `"#":1`, len(req.body)/12), maxPatchDepth-1))
		s, err := r.manager.Start(sessiondb.Draft{Attributes: map[string]sessiondb.Value{
			"0": sessiondb.JSON([]byte(stored)),
		}})
		for i := 0; i < 2 && err == nil; i++ { // the first rotation creates it
			_, err = r.api.Service.Tenants.(only).Sessions.Rotate(t.Context(), s, sessiondb.Login{})
		}
		if err != nil {
			t.Fatal(err)
		}
		names := strings.NewReplacer("{id}", s.ID(), "{name}", "a", "{receipt}", "a")
		method, path, _ := strings.Cut(names.Replace(req.route), " ")
		ctx, cancel := context.WithTimeout(t.Context(), time.Second) // ends an event stream
		defer cancel()
		for range 2 {
			request := httptest.NewRequestWithContext(ctx, method, path, strings.NewReader(req.body))
			request.Header.Set(sessionHeader, s.Token().Cookie())
			maps.Copy(request.Header, req.header)
			w := httptest.NewRecorder()
			worst = max(worst, cpuTime(func() { r.server.Config.Handler.ServeHTTP(w, request) }))
			status = w.Code
			if status != http.StatusOK {
				break
			}
		}
	})
	return worst, status
}

// specification is the part of an OpenAPI file that describes requests.
type specification struct {
	Paths map[string]struct {
		Parameters []parameter
		Methods    map[string]struct {
			Parameters []parameter
			Body       struct {
				Content map[string]struct{ Schema schema }
			} `yaml:"requestBody"`
		} `yaml:",inline"`
		Summary, Description string
	}
	Components struct {
		Parameters map[string]parameter
		Schemas    map[string]schema
	}
}

type parameter struct {
	Ref      string `yaml:"$ref"`
	Name, In string
}

type schema struct {
	Ref        string `yaml:"$ref"`
	Type       any    // one name or several
	Const      any
	Required   []string
	Properties map[string]schema
	Items      *schema
	OneOf      []schema `yaml:"oneOf"`
	AnyOf      []schema `yaml:"anyOf"`
}

func readSpecification(t *testing.T) (spec specification) {
	text, err := os.ReadFile("../../docs/openapi.yaml")
	if err == nil {
		err = yaml.Unmarshal(text, &spec)
	}
	if err != nil {
		t.Fatal(err)
	}
	described := spec.Components.Schemas["Change"].Properties
	for field := range reflect.TypeFor[change]().Fields() { // the binary form has more fields
		name := field.Tag.Get("json")
		if _, ok := described[name]; !ok && name != "" {
			described[name] = schema{}
		}
	}
	return spec
}

// worstRequests returns the worst cases for each input of a route, by name.
func (spec specification) worstRequests(route string) map[string]worstRequest {
	method, path, _ := strings.Cut(route, " ")
	operation := spec.Paths[path].Methods[strings.ToLower(method)]
	all := map[string]worstRequest{}
	if path == "/v1/socket" {
		for _, size := range []int{worstParameterBytes, *worstBytes} {
			for name, head := range spec.worstValues(spec.Components.Schemas["MessageHead"], size) {
				head = `{"id":1,"method":"GET","path":"/readyz",` + head[1:] // the last of two equal names wins
				head = strings.Replace(head, `,"id":"#"}`, "}", 1)
				all[fmt.Sprint(size, ":", name)] = worstRequest{message: numbered(head)}
			}
		}
	}
	for _, content := range operation.Body.Content {
		for name, body := range spec.worstValues(content.Schema, *worstBytes) {
			all[name] = worstRequest{route: route, body: numbered(body)}
		}
	}
	for _, p := range slices.Concat(spec.Paths[path].Parameters, operation.Parameters) {
		if name, ok := strings.CutPrefix(p.Ref, "#/components/parameters/"); ok {
			p = spec.Components.Parameters[name]
		}
		for name, text := range worstTexts(worstParameterBytes) {
			text = numbered(text)
			req := worstRequest{route: route, body: "{}", header: http.Header{}}
			switch p.In {
			case "path":
				req.route = strings.Replace(route, "{"+p.Name+"}", url.PathEscape(text), 1)
			case "query":
				req.route += "?" + p.Name + "=" + url.QueryEscape(text)
			default:
				req.header.Set(p.Name, text)
			}
			all[p.Name+"="+name] = req
		}
	}
	return all
}

// worstValues returns JSON values of about size bytes that have the structure of s, by name. It ignores the limits in
// s, because a refusal must be cheap too. Each # in a value stands for a different number.
func (spec specification) worstValues(s schema, size int) map[string]string {
	if name, ok := strings.CutPrefix(s.Ref, "#/components/schemas/"); ok {
		s = spec.Components.Schemas[name]
	}
	all := map[string]string{}
	switch {
	case s.Properties != nil:
		for field, inner := range s.Properties {
			others := ""
			for _, required := range s.Required {
				if required != field {
					others += fmt.Sprintf(`,%q:"#"`, required)
				}
			}
			for name, value := range spec.worstValues(inner, size) {
				all[field+":"+name] = fmt.Sprintf(`{%q:%s%s}`, field, value, others)
			}
		}
	case s.OneOf != nil || s.AnyOf != nil:
		for _, choice := range slices.Concat(s.OneOf, s.AnyOf) {
			maps.Copy(all, spec.worstValues(choice, size))
		}
	case s.Items != nil:
		for _, count := range worstCounts(size) {
			for name, item := range spec.worstValues(*s.Items, size/count) {
				all[fmt.Sprint(count, "x", name)] = fill(`[%s]`, item, count)
			}
		}
	case s.Type == "object", s.Type == nil && s.Const == nil:
		return worstObjects(size)
	default:
		all["number"] = strings.Repeat("9", size)
		for name, text := range worstTexts(size) {
			all[name] = `"` + text + `"`
		}
	}
	return all
}

// worstObjects is worstValues for an object with any members.
func worstObjects(size int) map[string]string {
	all := map[string]string{}
	for _, count := range worstCounts(size) {
		each := size / count
		all[fmt.Sprint(count, "xname")] = fill(`{%s}`, `"#`+strings.Repeat("<", each)+`":1`, count)
		for _, depth := range []int{0, maxPatchDepth - 1, 9990} {
			rest := each - depth*len(`{"a":}`) - len(`"###":,`)
			if rest < 0 {
				continue
			}
			for name, leaf := range map[string]string{
				"escapes": `"` + strings.Repeat(`\"`, rest/2) + `"`,
				"array":   fill(`[%s]`, "0", rest/2),
				"object":  fill(`{%s}`, `"#":{}`, rest/10),
			} {
				all[fmt.Sprint(count, "x", name, "@", depth)] = fill(`{%s}`, `"#":`+nest(leaf, depth), count)
			}
		}
	}
	return all
}

// worstCounts returns the numbers of items among which to divide size bytes.
func worstCounts(size int) []int {
	counts := []int{1, maxPatchDepth, size / 512, min(size/13, maxItems/2-1)}
	return slices.DeleteFunc(counts, func(count int) bool { return count < 1 || count > 1 && size/count < 8 })
}

// worstTexts returns strings of about size bytes that JSON need not escape, by name.
func worstTexts(size int) map[string]string {
	size = max(size-len(`"###",`), 0)
	var distinct []rune // quadratic in Punycode
	for i := range rune(size / 3) {
		distinct = append(distinct, '一'+i%20_000)
	}
	return map[string]string{
		"markup":   "#" + strings.Repeat("<", size), // which some encoders escape
		"unicode":  "#" + string(distinct),
		"list":     "#" + strings.Repeat(",#|a.", size/8),
		"url":      "/#" + strings.Repeat("/a", size/4) + "?" + strings.Repeat("#&", size/10),
		"duration": strings.Repeat("1d", size/2),
		"base64":   base64.RawURLEncoding.EncodeToString([]byte(numbered(fill(`{%s}`, `"#":""`, size/14)))),
	}
}

// fill formats a comma-separated list of count items.
func fill(format, item string, count int) string {
	return fmt.Sprintf(format, strings.TrimSuffix(strings.Repeat(item+",", count), ","))
}

func nest(value string, depth int) string {
	return strings.Repeat(`{"a":`, depth) + value + strings.Repeat("}", depth)
}

// numbered replaces each # with the next number from 0, in base 36.
func numbered(text string) string {
	parts := strings.Split(text, "#")
	result := []byte(parts[0])
	for i, part := range parts[1:] {
		result = append(strconv.AppendInt(result, int64(i), 36), part...)
	}
	return string(result)
}
