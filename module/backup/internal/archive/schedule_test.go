package archive_test

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"klatch/internal/platform/disk"
	"klatch/internal/telemetry/health"
	"klatch/module/backup/internal/archive"
	"klatch/store"
	"klatch/store/memory"
)

// hourly returns a schedule that keeps two backups. The synctest clock starts at 2000-01-01 00:00 UTC.
func hourly(dir string, s store.Store) *archive.Schedule {
	return &archive.Schedule{
		Dir: dir, Cluster: "c", Every: time.Hour, Keep: 2, Problems: health.New(zap.NewNop()), Logger: zap.NewNop(),
		Store: s, Ready: func() bool { return true },
		Space: func(string) (disk.Space, error) { return disk.Space{Free: 1 << 30, Total: 1 << 30}, nil },
		Write: func(ctx context.Context, out io.Writer) error {
			_, err := archive.Write(ctx, s, time.Now(), out)
			return err
		},
	}
}

func runFor(t *testing.T, d time.Duration, schedules ...*archive.Schedule) {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	defer cancel()
	var running sync.WaitGroup
	for _, s := range schedules {
		running.Go(func() { s.Run(ctx) })
	}
	running.Wait()
}

func atHour(hour string) string { return "scheduled-c-20000101T" + hour + "0000Z.backup" }

func expectFiles(t *testing.T, dir string, want ...string) {
	t.Helper()
	got, err := filepath.Glob(filepath.Join(dir, "[^.]*"))
	for i := range got {
		got[i] = filepath.Base(got[i])
	}
	if slices.Sort(want); err != nil || !slices.Equal(got, want) {
		t.Errorf("files = %q, %v, want %q", got, err, want)
	}
}

func TestScheduleDeletesOnlyItsOwnOldestBackups(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		foreign := []string{
			"klatch.backup", "replaced-19990101T000000Z-ABCD.backup", "scheduled-c-d-19990101T000000Z.backup",
			"scheduled-c-19990101T000000Z.backup.gz", "scheduled-c-19990101T000000Z",
			"scheduled-c-20990101T000000Z.backup",
		}
		for _, name := range append([]string{"scheduled-c-19990101T000000Z.backup.1.tmp"}, foreign...) {
			if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		s := hourly(dir, filled(t, map[string]string{"a": "1"}))
		runFor(t, 3*time.Hour+time.Second, s)
		expectFiles(t, dir, append(foreign, atHour("02"), atHour("03"))...)
		newest := filepath.Join(dir, atHour("03"))
		if info, err := os.Stat(newest); err != nil || info.Mode().Perm() != 0o600 ||
			recordsOfFile(t, newest)["a"] != "1" {
			t.Errorf("newest backup = %v, %v, want the record in a file with mode 0600", info, err)
		}
		if got, want := s.Newest(), time.Now().Unix()-1; got != want {
			t.Errorf("Newest() = %d, want %d", got, want)
		}
	})
}

func TestScheduleWritesOncePerIntervalAcrossNodesAndRestarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, s := filepath.Join(t.TempDir(), "new"), used(t)
		var writes atomic.Int32
		node := func() *archive.Schedule {
			schedule := hourly(dir, s)
			write := schedule.Write
			schedule.Write = func(ctx context.Context, out io.Writer) error {
				writes.Add(1)
				time.Sleep(10 * time.Second)
				return write(ctx, out)
			}
			return schedule
		}
		for range 4 {
			runFor(t, 25*time.Minute, node(), node(), node())
		}
		expectFiles(t, dir, atHour("00"), atHour("01"))
		if got := writes.Load(); got != 2 {
			t.Errorf("backups written = %d, want 2", got)
		}
	})
}

func TestScheduleKeepsAllBackupsWhileItFails(t *testing.T) {
	for name, fault := range map[string]func(s *archive.Schedule, from *memory.Store){
		"store fails": func(s *archive.Schedule, _ *memory.Store) {
			s.Write = func(context.Context, io.Writer) error { return errors.New("down") }
		},
		"truncated": func(s *archive.Schedule, _ *memory.Store) {
			s.Write = func(context.Context, io.Writer) error { return nil }
		},
		"disk nearly full": func(s *archive.Schedule, _ *memory.Store) {
			s.Space = func(string) (disk.Space, error) { return disk.Space{Free: 1 << 20, Total: 1 << 30}, nil }
		},
		"corrupt": func(s *archive.Schedule, from *memory.Store) {
			s.Write = hourly("", corruptStore{kept{from}}).Write
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			dir, from := t.TempDir(), used(t)
			runFor(t, time.Hour+time.Second, hourly(dir, from))
			s, want := hourly(dir, from), []string{atHour("00"), atHour("01")}
			if fault(s, from); name == "corrupt" {
				want = append(want, "scheduled-c-last.backup.incomplete")
			}
			runFor(t, 4*time.Hour, s)
			expectFiles(t, dir, want...)
			if !s.Problems.Has(archive.Failed) {
				t.Errorf("%s: problems = %v, want %s", name, s.Problems.Now(), archive.Failed.Name)
			}
			repaired := hourly(dir, from)
			repaired.Problems = s.Problems
			if runFor(t, time.Second, repaired); s.Problems.Has(archive.Failed) {
				t.Errorf("%s: problems after the repair = %v, want none", name, s.Problems.Now())
			}
		})
	}
}

func TestScheduleWaitsForTheNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := hourly(t.TempDir(), used(t))
		runFor(t, time.Minute, s)
		s.Ready = func() bool { return false }
		runFor(t, 2*time.Hour, s)
		expectFiles(t, s.Dir, atHour("00"))
		if !s.Problems.Has(archive.Failed) {
			t.Errorf("problems = %v, want %s for an old backup", s.Problems.Now(), archive.Failed.Name)
		}
	})
}

func TestScheduleStopsWhileItsDiskHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, thawed := hourly(t.TempDir(), memory.New(memory.Options{})), make(chan struct{})
		defer close(thawed)
		s.Space = func(string) (disk.Space, error) {
			<-thawed
			return disk.Space{}, errors.New("too late")
		}
		runFor(t, time.Minute, s) // synctest reports a deadlock if Run waits for the disk
	})
}

// Staging has a copy of production's configuration, and so the same directory and the same name.
func TestSchedulesOfTwoClustersKeepTheirOwnBackups(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		production := hourly(dir, filled(t, map[string]string{"of": "production"}))
		staging := hourly(dir, filled(t, map[string]string{"of": "staging"}))
		runFor(t, 5*time.Hour+time.Minute, production, staging)
		files, _ := filepath.Glob(filepath.Join(dir, "*.backup"))
		got := map[string]int{}
		for _, file := range files {
			got[recordsOfFile(t, file)["of"]]++
		}
		if got["production"] != 2 || got["staging"] != 2 {
			t.Errorf("backups = %v, want two of each cluster", got)
		}
	})
}
