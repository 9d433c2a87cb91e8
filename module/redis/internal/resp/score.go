package resp

import (
	"bytes"
	"errors"
	"math"
	"strconv"
	"strings"
)

// spaces are the characters that C's strtod skips.
const spaces = " \t\n\v\f\r"

// parseDouble parses text, up to the first NUL, as C's strtod does. The empty string is zero, and NaN is a syntax
// error. On overflow and underflow, it returns the nearest value with strconv.ErrRange.
func parseDouble(text []byte) (float64, error) {
	text, _, _ = bytes.Cut(text, []byte{0})
	if len(text) == 0 {
		return 0, nil
	}
	s, exponent := strings.ToLower(string(bytes.TrimLeft(text, spaces))), "e"
	if strings.Contains(s, "0x") {
		exponent = "p"
		if !strings.Contains(s, exponent) {
			s += "p0" // optional in C, but not in Go
		}
	}
	f, err := strconv.ParseFloat(s, 64)
	switch mantissa, _, _ := strings.Cut(s, exponent); {
	case math.IsNaN(f), strings.Contains(s, "_"):
		return 0, strconv.ErrSyntax
	case err == nil && f == 0 && strings.Trim(mantissa, "+-0.x") != "":
		return f, strconv.ErrRange
	}
	return f, errors.Unwrap(err)
}

// double parses a score, an increment or a weight. If it is not valid, the call fails with invalid.
func (c *call) double(text []byte, invalid error) float64 {
	f, err := parseDouble(text)
	if err != nil || len(text) == 0 || strings.IndexByte(spaces, text[0]) >= 0 || bytes.IndexByte(text, 0) >= 0 {
		c.fail(invalid)
	}
	return f
}

// formatDouble formats f as C's %.17g does.
func formatDouble(f float64) string {
	switch {
	case math.IsInf(f, 1):
		return "inf"
	case math.IsInf(f, -1):
		return "-inf"
	}
	return strconv.FormatFloat(f, 'g', 17, 64)
}

// double writes a floating-point number.
func (r *reply) double(f float64) {
	if r.resp3 {
		r.line(',', formatDouble(f))
	} else {
		r.text(formatDouble(f))
	}
}
