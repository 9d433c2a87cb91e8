package backup

import (
	"time"

	"klatch/internal/config"
)

// settings configures scheduled backups.
type settings struct {
	dir   string // empty disables them
	every time.Duration
	keep  int
}

// Groups implements config.Section.
func (s *settings) Groups() []config.Group {
	const year = 365 * 24 * time.Hour
	return []config.Group{{Title: "Scheduled backups", Settings: []config.Setting{
		{Key: "backup.dir", Value: config.Text(&s.dir),
			Help: "`directory` for scheduled backups of the store; nodes may share one (default: no backups)"},
		{Key: "backup.every", Default: "24h", Needs: []string{"backup.dir"},
			Value: config.Duration(&s.every, time.Second, year),
			Help:  "`interval` between backups"},
		{Key: "backup.keep", Default: "7", Needs: []string{"backup.dir"}, Value: config.Number(&s.keep, 1, 10_000),
			Help: "`number` of backups to keep; older ones are deleted after a new one is complete"},
	}}}
}
