package console

import (
	"fmt"
	"html/template"
	"math"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/dustin/go-humanize"
	"github.com/dustin/go-humanize/english"

	"klatch/internal/admin"
	"klatch/internal/platform/terminal"
)

// functions are available in all page templates.
var functions = template.FuncMap{
	"amount":   func(n any) string { return amount(number(n)) },
	"size":     func(n any) string { return humanize.IBytes(uint64(number(n))) },
	"duration": duration,
	"exact":    exact,
	"age":      age,
	"ago":      func(t time.Time) string { return age(time.Since(t)) },
	"sentence": admin.Sentence,
	"join":     strings.Join,
	"look":     look,
	"clock":    skew,
	"name":     shortName,
}

// shortName formats a name that a client has chosen. It escapes characters that are invisible or reverse the text.
func shortName(name string) string {
	const maxChars = 200
	if utf8.RuneCountInString(name) > maxChars {
		name = fmt.Sprintf("%.*s …", maxChars, name)
	}
	return terminal.Escape(name)
}

// number converts a value of any numeric type.
func number(n any) float64 {
	value, _ := strconv.ParseFloat(fmt.Sprint(n), 64) // anything else is zero
	return value
}

// amount formats n for display, with one decimal place for small fractions and thousands separators for large values.
func amount(n float64) string {
	switch {
	case math.IsNaN(n):
		return "–"
	case n < 0.05:
		return "0"
	case n < 9.95 && n != math.Trunc(n):
		return strconv.FormatFloat(n, 'f', 1, 64)
	}
	return humanize.Commaf(math.RoundToEven(n))
}

// duration formats a short duration, as in "0.4 ms".
func duration(d time.Duration) string {
	switch ms := d.Seconds() * 1000; {
	case ms < 0.0995:
		return strconv.FormatFloat(ms, 'f', 2, 64) + " ms"
	case ms < 999.5:
		return amount(ms) + " ms"
	default:
		return amount(d.Seconds()) + " s"
	}
}

// exact formats a duration in the syntax of the settings, as in "1h30m".
func exact(d time.Duration) string {
	return strings.NewReplacer("h0m0s", "h", "m0s", "m").Replace(d.String())
}

// skew describes a node's clock skew relative to its peers.
func skew(ahead time.Duration) string {
	switch {
	case ahead.Abs() < 10*time.Millisecond:
		return "in sync"
	case ahead < 0:
		return duration(-ahead) + " behind"
	default:
		return duration(ahead) + " ahead"
	}
}

// timeUnits are the units of long durations, largest first.
var timeUnits = []struct {
	size time.Duration
	name string
}{{24 * time.Hour, "day"}, {time.Hour, "hour"}, {time.Minute, "minute"}, {time.Second, "second"}}

// age formats a long duration in its largest unit, as in "3 hours".
func age(d time.Duration) string {
	for _, unit := range timeUnits {
		if d >= unit.size {
			return english.Plural(int(d/unit.size), unit.name, "")
		}
	}
	return "0 seconds"
}
