package clock

import (
	"testing"
	"time"
)

func TestParseDurationAcceptsDays(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"0": 0, "0d": 0, "90s": 90 * time.Second, "-1h": -time.Hour, "7d": 168 * time.Hour,
		"1.5d": 36 * time.Hour, "1d12h30m": 36*time.Hour + 30*time.Minute, "106751d": 106751 * day,
		"30 min": 30 * time.Minute, "1 Day 12 hours": 36 * time.Hour, "1h 30m": 90 * time.Minute, "2w": 14 * day,
		"0.1\u00a0s": 100 * time.Millisecond, "2H": 2 * time.Hour,
	} {
		for _, text := range []string{text, FormatDuration(want)} {
			if got, err := ParseDuration(text); got != want || err != nil {
				t.Errorf("ParseDuration(%q) = %v, %v; want %v", text, got, err, want)
			}
		}
	}
}

func TestParseDurationRejectsInvalidDays(t *testing.T) {
	for _, text := range []string{
		"", "d", ".d", "1.2.3d", "-1d", "1d-1h", "1d5", "1d0", "1d1d", "1h1d", "1M", "1 month", "1 5m", "1,5h",
		"30 min 5", "106752d", "106751d24h",
	} {
		if got, err := ParseDuration(text); err == nil {
			t.Errorf("ParseDuration(%q) = %v, want an error", text, got)
		}
	}
}
