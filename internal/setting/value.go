package setting

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"klatch/internal/clock"
)

// ValueOf returns a [Value] that parses text with parse, checks it with valid and stores it in field. accepts describes
// the valid input in error messages.
func ValueOf[V any](field *V, accepts string, parse func(text string) (V, error), valid func(V) bool) Value {
	return Value{
		Set: func(text string) error {
			v, err := parse(text)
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

// List accepts a comma-separated list and passes all its elements to parse.
func List[L any](field *L, accepts string, parse func(texts []string) (L, error)) Value {
	v := ValueOf(field, accepts, func(text string) (L, error) {
		if text == "" {
			return parse(nil)
		}
		return parse(strings.Split(text, ","))
	}, all)
	v.IsList = true
	return v
}

// errSyntax is returned by parsers that have no more specific error. ValueOf replaces it with the accepted syntax.
var errSyntax = errors.New("invalid syntax")

// ListOf accepts a comma-separated list and parses each element.
func ListOf[E any](field *[]E, accepts string, parse func(text string) (E, error)) Value {
	return List(field, accepts, func(texts []string) (elements []E, err error) {
		for _, text := range texts {
			element, err := parse(text)
			if err != nil {
				return nil, err
			}
			elements = append(elements, element)
		}
		return elements, nil
	})
}

// Words accepts a comma-separated list of valid strings.
func Words(field *[]string, accepts string, valid func(text string) bool) Value {
	return ListOf(field, accepts, func(text string) (string, error) {
		if !valid(text) {
			return "", errSyntax
		}
		return text, nil
	})
}

// Networks accepts CIDR prefixes and IP addresses. An address is treated as a single-host prefix.
func Networks(field *[]netip.Prefix) Value {
	return ListOf(field, "addresses or networks such as 10.0.0.0/8", func(text string) (netip.Prefix, error) {
		if address, err := netip.ParseAddr(text); err == nil {
			return address.Prefix(address.BitLen())
		}
		return netip.ParsePrefix(text)
	})
}

// Bool accepts true or false.
func Bool(field *bool) Value {
	v := ValueOf(field, "true or false", strconv.ParseBool, all)
	v.IsSwitch = true
	return v
}

// Choice accepts the names in values.
func Choice[V comparable](field *V, values map[string]V) Value {
	names := slices.Sorted(maps.Keys(values))
	last := len(names) - 1
	value := ValueOf(field, strings.Join(names[:last], ", ")+" or "+names[last], func(text string) (V, error) {
		v, known := values[text]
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

// units lists the size suffixes, largest first.
var units = []struct {
	name  string
	bytes int64
}{{"GiB", 1 << 30}, {"MiB", 1 << 20}, {"KiB", 1 << 10}}

// Size accepts a number of bytes, with or without a unit.
func Size[N integer](field *N, least, most N) Value {
	return bounded(field, "bytes, such as 1048576 or 1MiB,", least, most, func(text string) (N, error) {
		unit := int64(1)
		for _, u := range units {
			if number, found := strings.CutSuffix(text, u.name); found {
				text, unit = number, u.bytes
			}
		}
		n, err := strconv.ParseInt(text, 10, 64)
		if err == nil && (n < 0 || n > Unbounded/unit) {
			err = errSyntax
		}
		return N(n * unit), err
	}, func(n N) string {
		for _, u := range units {
			if int64(n) >= u.bytes && int64(n)%u.bytes == 0 {
				return strconv.FormatInt(int64(n)/u.bytes, 10) + u.name
			}
		}
		return strconv.FormatInt(int64(n), 10)
	})
}
