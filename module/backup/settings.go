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
	return []setting.Group{{Title: "Scheduled backups", Settings: []setting.Setting{
		{Key: "backup.dir", Value: setting.Text(&s.dir),
			Help: "`directory` for scheduled backups of the store; nodes may share one (default: no backups)"},
		{Key: "backup.every", Default: "24h", Needs: []string{"backup.dir"},
			Value: setting.Duration(&s.every, time.Second, year),
			Help:  "`interval` between backups"},
		{Key: "backup.keep", Default: "7", Needs: []string{"backup.dir"}, Value: setting.Number(&s.keep, 1, 10_000),
			Help: "`number` of backups to keep; older ones are deleted after a new one is complete"},
	}}}
}
