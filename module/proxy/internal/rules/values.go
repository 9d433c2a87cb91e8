package rules

import (
	"cmp"
	"errors"
	"fmt"
	"net/textproto"
	"net/url"
	"slices"
	"strings"
	"time"
	"unicode"

	"go.yaml.in/yaml/v3"
	"golang.org/x/net/http/httpguts"

	"klatch/internal/clock"
	"klatch/internal/setting"
	"klatch/module/proxy/internal/httpcache"
)

// A check validates one value and returns its canonical form.
type check func(string) (string, error)

func isNull(node *yaml.Node) bool { return node.Kind == yaml.ScalarNode && node.ShortTag() == "!!null" }

// scalar returns the text of a single value.
func scalar(node *yaml.Node) (string, error) {
	switch {
	case node.Kind == yaml.AliasNode:
		return "", errors.New("YAML aliases are not supported")
	case node.Kind != yaml.ScalarNode:
		return "", errors.New("give a single value")
	case node.Style&yaml.TaggedStyle != 0:
		return "", errors.New("YAML tags are not supported; to negate a condition, use unless")
	case isNull(node) || strings.TrimSpace(node.Value) == "":
		return "", errors.New("give a value")
	case len(node.Value) > maxValueBytes:
		return "", fmt.Errorf("use at most %d bytes", maxValueBytes)
	case strings.ContainsFunc(node.Value, func(c rune) bool { return !unicode.IsPrint(c) }):
		return "", errors.New("use only printable characters")
	}
	return node.Value, nil
}

func text(into *string, valid check) parser {
	return func(node *yaml.Node) error {
		value, err := scalar(node)
		if err != nil {
			return err
		}
		if *into, err = valid(value); err != nil {
			return fmt.Errorf("%.100q: %w", value, err)
		}
		return nil
	}
}

// list returns a parser for a value or a non-empty list of values.
func list(into *[]string, valid check) parser {
	return func(node *yaml.Node) error {
		if node.Kind == yaml.SequenceNode && len(node.Content) == 0 {
			return errors.New("give at least one value")
		}
		return listOrNone(into, valid)(node)
	}
}

// listOrNone is like list, but accepts an empty list, which it stores as a non-nil slice.
func listOrNone(into *[]string, valid check) parser {
	return func(node *yaml.Node) error {
		items := []*yaml.Node{node}
		if node.Kind == yaml.SequenceNode {
			items = node.Content
		}
		if len(items) > maxValues {
			return fmt.Errorf("use at most %d values", maxValues)
		}
		*into = make([]string, len(items))
		for i, item := range items {
			if err := text(&(*into)[i], valid)(item); err != nil {
				return err
			}
		}
		return nil
	}
}

func boolean(into **bool) parser {
	return func(node *yaml.Node) error {
		written, _ := scalar(node)
		value, err := setting.ParseBool(written)
		if err != nil {
			return errors.New("use true or false")
		}
		*into = &value
		return nil
	}
}

// seconds returns a parser for a duration in whole seconds.
func seconds(into **duration) parser {
	const day = 24 * time.Hour
	return func(node *yaml.Node) error {
		written, _ := scalar(node)
		value, err := clock.ParseDuration(written)
		if err != nil || value < 0 || value > 365*day || value%time.Second != 0 {
			return errors.New("use whole seconds from 0s to 365d, with a unit, such as 30s, 10m, 2h or 7d")
		}
		*into = &duration{value, written}
		return nil
	}
}

// headers returns a parser for a mapping of header names to values.
func headers(into *map[string]string, valid check) parser {
	return func(node *yaml.Node) error {
		if len(node.Content) > 2*maxValues {
			return fmt.Errorf("use at most %d headers", maxValues)
		}
		*into = map[string]string{}
		return eachField(node, func(name string, value *yaml.Node) (err error) {
			if name, err = valid(name); err != nil {
				return err
			}
			if (*into)[name], err = scalar(value); err != nil {
				return err
			}
			return checkConstant((*into)[name])
		})
	}
}

// require returns value, and an error with the given advice unless ok.
func require(value string, ok bool, advice string) (string, error) {
	if !ok {
		return "", errors.New(advice)
	}
	return value, nil
}

func checkPreset(name string) (string, error) {
	return require(name, slices.Contains(Presets(), name), "use one of "+strings.Join(Presets(), ", "))
}

func checkLength(name string) (string, error) {
	return require(name, len(name) <= maxNameBytes, fmt.Sprintf("use at most %d bytes", maxNameBytes))
}

func checkHost(host string) (string, error) {
	host = strings.ToLower(host)
	name := strings.Trim(host, "abcdefghijklmnopqrstuvwxyz0123456789-_.*") == "" &&
		!slices.Contains(strings.Split(host, "."), "")
	address := strings.HasPrefix(host, "[") && strings.HasSuffix(host, "]")
	return require(host, name || address,
		"use a host without a port, or a list such as [shop.example, \"*.shop.example\"]")
}

func checkPath(path string) (string, error) {
	const example = "[/cart, /admin/*]"
	if err := checkWildcards(path, example); err != nil {
		return "", err
	}
	decoded, err := url.PathUnescape(path)
	switch {
	case path[0] != '/' && path[0] != '*':
		return "", errors.New("use a path such as /cart, /admin/* or *.css; regular expressions are not supported")
	case strings.Contains(path, " /"):
		return "", errors.New("give several paths as a list, such as " + example + "; write a literal space as %20")
	case strings.ContainsAny(path, "?#"):
		return "", errors.New("a path has no query; match parameters with query")
	case err != nil || strings.Count(decoded, "*") != strings.Count(path, "*"):
		return "", errors.New("write % as %25; a literal * cannot be matched")
	}
	return require(path, isRegular(decoded), `paths are matched without //, dot segments, \ and ;`)
}

func checkMethod(method string) (string, error) {
	return require(strings.ToUpper(method), isToken(method),
		"use a method such as POST, or a list such as [PUT, DELETE]")
}

// isToken reports whether name is valid for a method or a header, and does not look like a pattern.
func isToken(name string) bool {
	return httpguts.ValidHeaderFieldName(name) && !strings.Contains(name, "*") && !foreign.MatchString(name)
}

// checkName validates a pattern for the name of a cookie or a query parameter.
func checkName(name string) (string, error) {
	if err := checkNameWildcards(name); err != nil {
		return "", err
	}
	return require(name, name != "" && !strings.ContainsAny(name, "=&;,|%^ "),
		"use a name such as gclid or utm_*, or a list such as [a, b]")
}

// checkPair validates a pattern of the form NAME or NAME=VALUE.
func checkPair(pair string) (string, error) {
	name, value, _ := strings.Cut(pair, "=")
	if err := cmp.Or(checkNameWildcards(name), checkWildcards(value, "[lang=en*, lang=de*]")); err != nil {
		return "", err
	}
	_, err := checkName(name)
	return require(pair, err == nil, "use NAME or NAME=VALUE, or a list such as [a, b=1]")
}

func checkHeaderPair(pair string) (string, error) {
	name, value, _ := strings.Cut(pair, "=")
	if strings.EqualFold(name, "Host") {
		return "", errors.New("use the condition host")
	}
	const example = "[Accept=*json*, Accept=*xml*]"
	if err := cmp.Or(checkWildcards(name, example), checkWildcards(value, example)); err != nil {
		return "", err
	}
	return require(pair, httpguts.ValidHeaderFieldName(name), "use NAME or NAME=VALUE, such as Accept=*json*")
}

func checkStatus(status string) (string, error) {
	status = strings.ToLower(status)
	ok := len(status) == 3 && '2' <= status[0] && status[0] <= '5' &&
		(status[1:] == "xx" || strings.Trim(status, "0123456789") == "")
	return require(status, ok, "use a status such as 404 or a class such as 2xx")
}

func checkType(mediaType string) (string, error) {
	if err := checkWildcards(mediaType, "[text/html, image/*]"); err != nil {
		return "", err
	}
	ok := strings.Contains(mediaType, "/") && !strings.ContainsAny(mediaType, ";, ")
	return require(strings.ToLower(mediaType), ok, "use a media type without parameters, such as text/html or image/*")
}

func checkTag(tag string) (string, error) {
	if strings.ContainsFunc(tag, func(c rune) bool { return c > '~' || strings.ContainsRune(` ,"\*`, c) }) {
		return "", errors.New(`use ASCII without spaces, commas, quotes, \ and *`)
	}
	return checkLength(tag)
}

// checkHeader validates the name of a header that a rule changes.
func checkHeader(name string) (string, error) {
	if !isToken(name) {
		return "", errors.New("use the name of a header, such as X-Frame-Options")
	}
	name = textproto.CanonicalMIMEHeaderKey(name)
	switch name {
	case "Client-Cert", "Connection", "Content-Encoding", "Content-Length", "Content-Range", "Keep-Alive", "Range",
		"Te", "Trailer", "Transfer-Encoding", "Upgrade", "Via":
		return "", errors.New("the proxy manages this header")
	}
	return checkLength(name)
}

// checkResponseHeader is like checkHeader, but also rejects the headers on which sharing, expiry or purges depend.
// Cache-Control and Expires are not among them, since the cache keeps following the origin's.
func checkResponseHeader(name string) (string, error) {
	name, err := checkHeader(name)
	switch {
	case err != nil:
		return "", err
	case name == "Vary":
		return "", errors.New("it keeps one user's page from another; use the action vary to add to it")
	case slices.Contains(httpcache.TagFields(), name):
		return "", errors.New("purges depend on this header, and clients never receive it; use the action tags")
	case name == "Cache-Groups", name == "Cache-Group-Invalidation":
		return "", errors.New("purges depend on this header")
	case name == "Age", name == "Date":
		return "", errors.New("a response's age depends on this header; use the action ttl")
	case name == "Cdn-Cache-Control", name == "Surrogate-Control", name == "Klatch-Cache-Control":
		return "", errors.New("it can mark a page as private; to overrule the origin, set Klatch-Cache-Control")
	}
	return require(name, !strings.HasPrefix(name, "Klatch-"), "the proxy manages this header")
}

// checkSetResponseHeader is like checkResponseHeader, for a header that gets a fixed value.
func checkSetResponseHeader(name string) (string, error) {
	name = textproto.CanonicalMIMEHeaderKey(name)
	switch name {
	case "Klatch-Cache-Control":
		return name, nil
	case "Etag", "Last-Modified", "Set-Cookie":
		return "", errors.New("this header is specific to one response, so it can only be removed")
	}
	return checkResponseHeader(name)
}

func checkVary(name string) (string, error) {
	name, err := checkHeader(name)
	if err != nil {
		return "", err
	}
	return require(name, name != "X-Forwarded-For" && name != "Forwarded",
		"this header differs for every client; use bypass instead")
}
