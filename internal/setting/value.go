package setting

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"klatch/internal/clock"
	"klatch/internal/platform/userfile"
)

// ValueOf returns a [Value] that parses text with parse, checks it with valid and stores it in field. accepts describes
// the valid input in error messages.
func ValueOf[V any](field *V, accepts string, parse func(text string) (V, error), valid func(V) bool) Value {
	return Value{
		Set: func(text string) error {
			v, err := parse(text)
			if why, known := errors.AsType[cause](err); known {
				return fmt.Errorf("%.200q: %w", text, why)
			}
			if err != nil || !valid(v) {
				return fmt.Errorf("%.200q: use %s", text, accepts)
			}
			*field = v
			return nil
		},
		Format: func() string { return fmt.Sprint(*field) },
		Check: func() error {
			if !valid(*field) {
				return fmt.Errorf("%.200q: use %s", fmt.Sprint(*field), accepts)
			}
			return nil
		},
	}
}

// Parsed accepts what parse accepts, and reports its error. Unlike [ValueOf], it does not echo the input, which may be
// long or contain a password.
func Parsed[V any](field *V, parse func(text string) (V, error)) Value {
	v := ValueOf(field, "", parse, all)
	v.Set = func(text string) error {
		value, err := parse(text)
		if err != nil {
			return fmt.Errorf("is invalid: %w", err)
		}
		*field = value
		return nil
	}
	return v
}

// Structured accepts a YAML or JSON document. If the setting must agree across nodes, fmt must print V canonically.
func Structured[V any](field *V, parse func([]byte) (V, error)) Value {
	v := Parsed(field, func(text string) (V, error) { return parse([]byte(text)) })
	v.IsYAML = true
	v.Format = func() string { // a digest, because a document is long and may contain credentials
		sum := sha256.Sum256(fmt.Append(nil, *field))
		return fmt.Sprintf("#%x", sum[:4])
	}
	return v
}

func all[V any](V) bool { return true }

// Text accepts any string.
func Text(field *string) Value { return ValidText(field, "", all) }

// ValidText accepts the strings for which valid returns true.
func ValidText(field *string, accepts string, valid func(string) bool) Value {
	return ValueOf(field, accepts, func(text string) (string, error) { return text, nil }, valid)
}

// Address accepts a listen address. An empty value disables the listener.
func Address(field *string) Value {
	v := ValidText(field, "host:port with a port from 0 to 65535, such as 127.0.0.1:7070", IsAddress)
	v.IsListener = true
	return v
}

// IsAddress reports whether [Address] accepts text.
func IsAddress(text string) bool {
	_, port, err := net.SplitHostPort(text)
	_, notPort := strconv.ParseUint(port, 10, 16)
	return text == "" || err == nil && notPort == nil
}

// Path accepts the path of a file or directory, or an empty value; see [userfile.Path].
func Path(field *string) Value { return ValueOf(field, "", parsePath, all) }

func parsePath(text string) (string, error) {
	path, err := userfile.Path(text)
	if err != nil {
		return "", cause(err.Error())
	}
	return path, nil
}

// errSyntax is returned by parsers that have no more specific error. ValueOf replaces it with the accepted syntax.
var errSyntax = errors.New("invalid syntax")

// cause is a parser's error that says more than the accepted syntax would, so ValueOf reports it.
type cause string

// Error implements error.
func (c cause) Error() string { return string(c) }

// ParseBool parses true or false, also as yes, no, on, off, 1 or 0, in either case.
func ParseBool(text string) (bool, error) {
	switch text = strings.ToLower(text); text {
	case "yes", "on":
		return true, nil
	case "no", "off":
		return false, nil
	}
	return strconv.ParseBool(text)
}

// Bool accepts what [ParseBool] accepts.
func Bool(field *bool) Value {
	v := ValueOf(field, "true or false", ParseBool, all)
	v.IsSwitch = true
	return v
}

// Choice accepts the names in values, in either case. For on and off, it accepts what [ParseBool] does.
func Choice[V comparable](field *V, values map[string]V) Value {
	names := slices.Sorted(maps.Keys(values))
	last := len(names) - 1
	value := ValueOf(field, strings.Join(names[:last], ", ")+" or "+names[last], func(text string) (V, error) {
		name := strings.ToLower(text)
		if on, err := ParseBool(name); err == nil {
			name = map[bool]string{true: "on", false: "off"}[on]
		}
		v, known := values[name]
		if !known {
			return v, errSyntax
		}
		return v, nil
	}, all)
	value.Format = func() string {
		for _, name := range names {
			if values[name] == *field {
				return name
			}
		}
		return ""
	}
	return value
}

// integer is the constraint for numeric fields.
type integer interface{ ~int | ~int64 | ~uint64 }

// Unbounded, passed as the maximum, means no upper bound.
const Unbounded = 1 << 50

// bounded accepts values from least to most, inclusive. format renders the bounds for errors and
// docs/reference/settings.md.
func bounded[N integer](
	field *N, kind string, least, most N, parse func(string) (N, error), format func(N) string,
) Value {
	bounds := "from " + format(least) + " to " + format(most)
	if most == Unbounded {
		bounds = "no less than " + format(least)
	}
	v := ValueOf(field, kind+" "+bounds, parse, func(n N) bool {
		return n >= least && (n <= most || most == Unbounded)
	})
	v.Bounds = bounds
	v.Format = func() string { return format(*field) }
	return v
}

// Number accepts a whole number from least to most.
func Number(field *int, least, most int) Value {
	return bounded(field, "a whole number", least, most, strconv.Atoi, strconv.Itoa)
}

// Duration accepts a duration from least to most.
func Duration(field *time.Duration, least, most time.Duration) Value {
	return bounded(field, "a duration such as 90s", least, most, clock.ParseDuration, clock.FormatDuration)
}
