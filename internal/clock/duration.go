package clock

import (
	"fmt"
	"math"
	"regexp"
	"strings"
	"time"
)

const day = 24 * time.Hour

// withDays splits a duration such as 1d12h into the number of days and the rest.
var withDays = regexp.MustCompile(`^([0-9.]+)d([0-9].*)?$`)

// ParseDuration parses a duration that a user wrote. In addition to the forms of [time.ParseDuration], it accepts a
// leading, unsigned number of 24-hour days, as in 7d, 1.5d or 1d12h.
func ParseDuration(text string) (time.Duration, error) {
	parts := withDays.FindStringSubmatch(text)
	if parts == nil {
		return time.ParseDuration(text)
	}
	daysAsHours, errDays := time.ParseDuration(parts[1] + "h")
	rest, errRest := time.ParseDuration("0s" + parts[2])
	if errDays != nil || errRest != nil || daysAsHours > (math.MaxInt64-rest)/24 {
		return 0, fmt.Errorf("invalid duration %q", text)
	}
	return 24*daysAsHours + rest, nil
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
