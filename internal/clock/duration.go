package clock

import (
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"
)

const day = 24 * time.Hour

// term matches the first number of a duration, and its unit.
var term = regexp.MustCompile(`^([0-9.]+)[\s\p{Zs}]*(\pL+)[\s\p{Zs}]*`)

// unitNames maps the names of the units to their lengths. Months and years have no fixed length.
var unitNames = map[string]time.Duration{
	"w": 7 * day, "week": 7 * day, "weeks": 7 * day,
	"d": day, "day": day, "days": day,
	"h": time.Hour, "hr": time.Hour, "hrs": time.Hour, "hour": time.Hour, "hours": time.Hour,
	"m": time.Minute, "min": time.Minute, "mins": time.Minute, "minute": time.Minute, "minutes": time.Minute,
	"s": time.Second, "sec": time.Second, "secs": time.Second, "second": time.Second, "seconds": time.Second,
	"ms": time.Millisecond, "millisecond": time.Millisecond, "milliseconds": time.Millisecond,
	"us": time.Microsecond, "µs": time.Microsecond, "ns": time.Nanosecond,
}

// ParseDuration parses a duration that a user wrote. In addition to the forms of [time.ParseDuration], it accepts
// 24-hour days and weeks, spaces, and the names of units, as in 1.5d, 30 min or 1 day 12 hours. Such a duration has no
// sign, and its largest unit comes first.
func ParseDuration(text string) (time.Duration, error) {
	total, err := time.ParseDuration(text)
	if err == nil || text == "" {
		return total, err
	}
	previous := time.Duration(math.MaxInt64)
	for rest := text; rest != ""; {
		parts := term.FindStringSubmatch(rest)
		if parts == nil || parts[2] == "M" { // systemd, for one, takes M for a month
			return 0, fmt.Errorf("invalid duration %q", text)
		}
		unit := unitNames[strings.ToLower(parts[2])]
		length, ok := multiply(parts[1], unit)
		if !ok || unit >= previous || length > math.MaxInt64-total {
			return 0, fmt.Errorf("invalid duration %q", text)
		}
		total += length
		previous = unit
		rest = rest[len(parts[0]):]
	}
	return total, nil
}

// multiply returns a decimal number of units, or false if the number is malformed or too large, or the unit is zero.
func multiply(number string, unit time.Duration) (time.Duration, bool) {
	n, err := strconv.ParseFloat(number, 64)
	length := math.Round(n * float64(unit))
	return time.Duration(length), err == nil && unit != 0 && length < math.MaxInt64
}

var zeroUnits = strings.NewReplacer("h0m0s", "h", "m0s", "m")

// FormatDuration formats d as a user would write it, such as 2h or 7d.
func FormatDuration(d time.Duration) string {
	if d > day && d%day == 0 {
		return fmt.Sprintf("%dd", d/day)
	}
	return zeroUnits.Replace(d.String())
}

// DurationFlag is a command-line flag that [ParseDuration] parses.
type DurationFlag time.Duration

// NewDurationFlag sets *p to the default value, and returns a flag that stores its value there.
func NewDurationFlag(p *time.Duration, value time.Duration) *DurationFlag {
	*p = value
	return (*DurationFlag)(p)
}

// Set implements flag.Value.
func (f *DurationFlag) Set(text string) error {
	d, err := ParseDuration(text)
	*f = DurationFlag(d)
	return err
}

// String implements flag.Value.
func (f *DurationFlag) String() string { return time.Duration(*f).String() }

// Type implements pflag.Value.
func (f *DurationFlag) Type() string { return "duration" }
