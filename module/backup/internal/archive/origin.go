package archive

import (
	"bufio"
	"context"
	"os"
	"time"
)

// origins tells a store's scheduled backups from those of another cluster in the same directory. If staging took
// production's for its own, it would write none while those are recent, and delete them when they are old.
type origins struct {
	known bool                // own has been read
	own   int64               // see history.origin
	files map[time.Time]int64 // by the time in the file's name
}

// readOrigin reads the origin of the store, which a restore can change.
func (s *Schedule) readOrigin(ctx context.Context) error {
	own, err := readNote[history](ctx, s.Store, historyKey)
	if err == nil {
		s.origins.known = true
		s.origins.own = own.origin()
	}
	return err
}

// withoutForeign returns the given backups, except those that are known to be of another store.
func (s *Schedule) withoutForeign(backups []time.Time) (own []time.Time) {
	files := map[time.Time]int64{}
	for _, taken := range backups {
		origin, cached := s.origins.files[taken]
		if !cached {
			origin = originOfFile(s.path(taken))
		}
		files[taken] = origin
		if origin == 0 || !s.origins.known || origin == s.origins.own {
			own = append(own, taken)
		}
	}
	s.origins.files = files
	return own
}

// originOfFile returns zero if the file is unreadable, or has no history.
func originOfFile(path string) int64 {
	file, err := os.Open(path)
	if err != nil {
		return 0
	}
	defer file.Close()
	first, _ := bufio.NewReader(file).ReadBytes('\n')
	h, _ := decodeNote[header](first)
	return h.History.origin()
}
