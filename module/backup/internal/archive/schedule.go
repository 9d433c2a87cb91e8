package archive

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"klatch/internal/clock"
	"klatch/internal/platform"
	"klatch/internal/platform/atomicfile"
	"klatch/internal/platform/disk"
	"klatch/internal/telemetry/health"
	"klatch/store"
)

const (
	// pollEvery is the maximum interval between directory scans. Other nodes and operators also modify the directory.
	pollEvery = time.Minute
	// waitEvery is the retry interval while the node is not ready or another node is writing the backup.
	waitEvery = time.Second
	// stopTimeout is how long shutdown waits for a backup to abort.
	stopTimeout = 2 * time.Second
	// maxDuration bounds one scheduled backup.
	maxDuration = 6 * time.Hour
	// maxReserve and reserveShare set how much of a disk backups leave free: a tenth, but at most 2 GiB. The store may
	// be on the same disk.
	maxReserve   = 2 << 30
	reserveShare = 10
)

// Failed is the problem of a node whose last scheduled backup has failed or is overdue.
var Failed = health.Kind{Name: "backup-failed"}

// Schedule writes periodic backups to a directory and prunes the oldest. The files are its only state, so a
// restart neither skips nor repeats a backup, and nodes that share the directory write only one backup per interval.
// All exported fields except Space are required.
type Schedule struct {
	Dir     string
	Cluster string // part of the file names, so that an operator can tell clusters apart
	Every   time.Duration
	Keep    int

	Store    store.Store                            // the one that Write backs up
	Write    func(context.Context, io.Writer) error // writes one backup
	Ready    func() bool                            // reports whether the node can use its store
	Problems *health.Problems                       // receives Failed
	Logger   *zap.Logger
	Space    func(dir string) (disk.Space, error) // default disk.SpaceAt

	newest  atomic.Int64 // Unix seconds
	origins origins
}

// Newest returns the Unix time of the newest complete backup in the directory, or 0. It is safe for concurrent use.
func (s *Schedule) Newest() int64 { return s.newest.Load() }

// Run writes backups until ctx is done. Failures are retried with exponential backoff, capped at Every.
//
// If Dir's disk hangs, Run abandons the blocked call and returns stopTimeout after ctx is done, because the node must
// still hand over its store.
func (s *Schedule) Run(ctx context.Context) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		s.run(ctx)
	}()
	<-ctx.Done()
	select {
	case <-done:
	case <-time.After(stopTimeout):
		s.Logger.Warn("stopping without waiting for the backup directory, whose disk may hang",
			zap.String("dir", s.Dir))
	}
}

func (s *Schedule) run(ctx context.Context) {
	for backoff := pollEvery; ; {
		wait, err := s.step(ctx)
		switch {
		case ctx.Err() != nil:
			return
		case err != nil:
			s.Problems.Set(Failed, fmt.Sprintf("the scheduled backup into %s has failed: %v", s.Dir, err))
			wait = min(backoff, s.Every)
			backoff = 2 * wait
		case wait > 0:
			s.Problems.Set(Failed, "")
			wait = min(wait, pollEvery)
			backoff = pollEvery
		case wait < -s.Every:
			s.Problems.Set(Failed,
				fmt.Sprintf("the newest backup in %s is from %s, because this node is not "+
					"ready or another node is still writing one", s.Dir,
					time.Unix(s.Newest(), 0).UTC().Format(time.RFC3339)))
			wait = waitEvery
		default:
			wait = waitEvery
		}
		if clock.Sleep(ctx, wait) != nil {
			return
		}
	}
}

// step writes a backup if one is due. It returns the time until the next one, which is zero or negative if one is still
// due.
func (s *Schedule) step(ctx context.Context) (time.Duration, error) {
	if err := atomicfile.MkdirAll(s.Dir, 0o700); err != nil {
		return 0, err
	}
	ready := s.Ready()
	if ready {
		if err := s.readOrigin(ctx); err != nil {
			return 0, err
		}
	}
	wait, err := s.untilDue()
	if err != nil || wait > 0 || !ready {
		return wait, err
	}
	lock, err := os.OpenFile(filepath.Join(s.Dir, "."+s.prefix()+"lock"), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return 0, err
	}
	defer lock.Close()
	if err := platform.TryLock(lock); errors.Is(err, platform.ErrLocked) {
		return wait, nil
	} else if err != nil {
		return 0, err
	}
	if err := s.readOrigin(ctx); err != nil { // another node may just have finished, perhaps the store's first backup
		return 0, err
	}
	if wait, err := s.untilDue(); err != nil || wait > 0 {
		return wait, err
	}
	now := time.Now()
	if _, err := os.Lstat(s.path(now)); err == nil { // another cluster has written one in this second
		return 0, nil
	}
	if err := s.backUp(ctx, now); err != nil {
		return 0, err
	}
	if err := s.readOrigin(ctx); err != nil {
		return 0, err
	}
	wait, err = s.untilDue()
	return max(wait, waitEvery), err // the backup may have taken longer than Every
}

func (s *Schedule) prefix() string { return "scheduled-" + url.QueryEscape(s.Cluster) + "-" }

func (s *Schedule) path(taken time.Time) string {
	return filepath.Join(s.Dir, s.prefix()+taken.UTC().Format(TimeFormat)+".backup")
}

// list returns the times of this schedule's complete backups, oldest first, and its temporary files. It ignores backups
// from the future: after the clock was wrong, they must neither delay new backups nor displace them.
func (s *Schedule) list() (complete []time.Time, temporary []string, err error) {
	entries, err := os.ReadDir(s.Dir)
	for _, entry := range entries {
		name, own := strings.CutPrefix(entry.Name(), s.prefix())
		timestamp, rest, found := strings.Cut(name, ".backup")
		taken, invalid := time.Parse(TimeFormat, timestamp)
		switch {
		case !own || !found || invalid != nil || !entry.Type().IsRegular():
		case strings.HasSuffix(rest, temporarySuffix):
			temporary = append(temporary, filepath.Join(s.Dir, entry.Name()))
		case rest == "" && time.Until(taken) < pollEvery:
			complete = append(complete, taken)
		}
	}
	return s.withoutForeign(complete), temporary, err
}

func (s *Schedule) untilDue() (time.Duration, error) {
	complete, _, err := s.list()
	if err != nil || len(complete) == 0 {
		s.newest.Store(0)
		return 0, err
	}
	newest := complete[len(complete)-1]
	s.newest.Store(newest.Unix())
	return time.Until(newest.Add(s.Every)), nil
}

// backUp writes one backup and then prunes the oldest. The caller must hold the directory lock.
func (s *Schedule) backUp(ctx context.Context, now time.Time) error {
	older, temporary, err := s.list()
	if err != nil {
		return err
	}
	for _, path := range temporary { // left by a node that was killed
		if err := os.Remove(path); err != nil {
			return err
		}
	}
	room, err := s.room()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, maxDuration)
	defer cancel()
	path, summary, err := Save(s.path(now), func(file io.Writer) error {
		return s.Write(ctx, &boundedWriter{file, room})
	})
	if err != nil {
		return err
	}
	if summary.Corruption != "" { // reuse one name, so that retries do not fill the disk
		last := filepath.Join(s.Dir, s.prefix()+"last.backup"+incompleteSuffix)
		return errors.Join(fmt.Errorf("%s: klatch store check lists them; the other records are in %s",
			summary.Corruption, last),
			atomicfile.Rename(path, last))
	}
	s.Logger.Info("wrote a backup", zap.String("file", path), zap.Int("records", summary.Records))
	for _, taken := range older[:max(0, len(older)+1-s.Keep)] {
		if err := os.Remove(s.path(taken)); err != nil {
			s.Logger.Warn("cannot delete an old backup", zap.Error(err))
		}
	}
	return nil
}

// room returns the maximum size of a backup in bytes.
func (s *Schedule) room() (int64, error) {
	spaceAt := s.Space
	if spaceAt == nil {
		spaceAt = disk.SpaceAt
	}
	space, err := spaceAt(s.Dir)
	return space.Free - min(space.Total/reserveShare, maxReserve), err
}

var errNoSpace = errors.New("it would fill the disk: enlarge the disk, or delete old backups and lower backup.keep")

// boundedWriter rejects a write that would exceed room bytes in total.
type boundedWriter struct {
	io.Writer
	room int64
}

func (w *boundedWriter) Write(p []byte) (int, error) {
	w.room -= int64(len(p))
	if w.room < 0 {
		return 0, errNoSpace
	}
	return w.Writer.Write(p)
}
