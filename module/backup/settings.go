package backup

import (
	"time"

	"klatch/internal/setting"
)

// settings configures scheduled backups.
type settings struct {
	dir   string // empty disables them
	every time.Duration
	keep  int
}

// Groups implements config.Section.
func (s *settings) Groups() []setting.Group {
	const year = 365 * 24 * time.Hour
	return []setting.Group{{Topic: "backups", Title: "Scheduled backups", Settings: []setting.Setting{
		{Key: "backup.dir", Value: setting.Path(&s.dir),
			Help: "`directory` for scheduled backups; nodes may share one"},
		{Key: "backup.every", Default: "24h", Needs: []string{"backup.dir"},
			Value: setting.Duration(&s.every, time.Second, year),
			Help:  "`interval` between backups"},
		{Key: "backup.keep", Default: "7", Needs: []string{"backup.dir"}, Value: setting.Number(&s.keep, 1, 10_000),
			Help: "`number` of complete backups to keep"},
	}}}
}
