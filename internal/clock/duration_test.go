package clock

import (
	"testing"
	"time"
)

func TestParseDurationAcceptsDays(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"0": 0, "0d": 0, "90s": 90 * time.Second, "-1h": -time.Hour, "7d": 168 * time.Hour,
		"1.5d": 36 * time.Hour, "1d12h30m": 36*time.Hour + 30*time.Minute, "106751d": 106751 * day,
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
		"", "d", ".d", "1.2.3d", "-1d", "1d-1h", "1d5", "1d0", "1d1d", "1h1d", "1day", "106752d", "106751d24h",
	} {
		if got, err := ParseDuration(text); err == nil {
			t.Errorf("ParseDuration(%q) = %v, want an error", text, got)
		}
	}
}
