package node

import (
	"context"
	"crypto/sha256"
	"fmt"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
)

// reloadInterval is how often the node checks its files for changes.
const reloadInterval = 2 * time.Second

// File is a file that a setting names.
type File struct {
	Path string
	Read func(path string) ([]byte, error)
}

// reloaded holds the files that one setting names. The node reads them again when they change.
type reloaded struct {
	key   string
	files []File
	use   func(texts [][]byte) error // applies the contents; it changes nothing if it returns an error

	seen, used [sha256.Size]byte      // checksums of the contents at the last check, and of the contents in use
	problem    atomic.Pointer[string] // why the node cannot use the present contents; nil: no problem
}

func (f *reloaded) read() (texts [][]byte, sum [sha256.Size]byte, err error) {
	all := sha256.New()
	for _, file := range f.files {
		text, err := file.Read(file.Path)
		if err != nil {
			return nil, sum, err
		}
		texts = append(texts, text)
		fmt.Fprintf(all, "%d %s", len(text), text)
	}
	return texts, [sha256.Size]byte(all.Sum(nil)), nil
}

// check reads the files again, and applies them if they have changed. If that fails, the previous contents stay in use.
func (f *reloaded) check() (changed bool, err error) {
	texts, sum, err := f.read()
	if err != nil {
		return false, err
	}
	if sum != f.seen {
		f.seen = sum
		return false, nil // another program may still be writing, so wait until two checks see the same contents
	}
	if sum == f.used && f.problem.Load() == nil {
		return false, nil
	}
	if err := f.use(texts); err != nil {
		return false, err
	}
	f.used = sum
	return true, nil
}

// Reloader reads the files with tokens and certificates again while the node runs, and applies their changes.
type Reloader []*reloaded

// Add reads the files of a setting for the first time, and applies them.
func (l *Reloader) Add(key string, use func(texts [][]byte) error, files ...File) error {
	f := &reloaded{key: key, files: files, use: use}
	texts, sum, err := f.read()
	if err == nil {
		err = use(texts)
	}
	if err != nil {
		return fmt.Errorf("--%s: %w", key, err)
	}
	f.seen, f.used = sum, sum
	*l = append(*l, f)
	return nil
}

// run applies changes until ctx ends. After a value from asked it applies them at once.
func (l Reloader) run(ctx context.Context, asked <-chan struct{}, logger *zap.Logger) {
	tick := time.NewTicker(reloadInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-asked:
			l.Check(logger) // the next check sees the same contents, and applies them
		case <-tick.C:
		}
		l.Check(logger)
	}
}

// Reload makes the node read its certificates, its tokens and the secret of the cluster again now.
func (n *Node) Reload() {
	n.logger.Info("reading certificates, tokens and the secret of the cluster again")
	select {
	case n.reload <- struct{}{}:
	default: // the node is about to read them
	}
	if err := n.keys.Reload(); err != nil {
		n.logger.Error("the file with the secret of the cluster cannot be used; the node still uses the previous secrets", zap.Error(err))
	}
}

// Check reads all files once. It applies contents that two consecutive checks have seen.
func (l Reloader) Check(logger *zap.Logger) {
	for _, f := range l {
		changed, err := f.check()
		known := f.problem.Load()
		switch {
		case err != nil && (known == nil || *known != err.Error()):
			problem := err.Error()
			f.problem.Store(&problem)
			logger.Error("a changed file cannot be used; the node still uses the previous contents", zap.String("setting", f.key), zap.Error(err))
		case changed:
			f.problem.Store(nil)
			logger.Info("the node uses the new contents of a changed file", zap.String("setting", f.key))
		}
	}
}

// Refused returns a map by setting. The value is true if the node cannot use the present contents of the setting's files.
func (l Reloader) Refused() map[string]bool {
	all := make(map[string]bool, len(l))
	for _, f := range l {
		all[f.key] = f.problem.Load() != nil
	}
	return all
}
