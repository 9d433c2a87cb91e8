package node

import (
	"context"
	"crypto/sha256"
	"fmt"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"klatch/internal/config"
	"klatch/internal/membership/keyring"
)

// reloadInterval is how often the node checks its files for changes.
const reloadInterval = 2 * time.Second

// File is a file referenced by a setting.
type File struct {
	Path string
	Read func(path string) ([]byte, error)
}

// reloaded tracks the files of one setting, which are reloaded when they change.
type reloaded struct {
	key   string
	files []File
	use   func(texts [][]byte) error // applies the contents; has no effect on error

	seen, used [sha256.Size]byte      // checksums of the last read and of the contents in use
	problem    atomic.Pointer[string] // why the current contents were rejected, or nil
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

// check rereads the files and applies any change. On error, the previous contents remain in effect.
func (f *reloaded) check() (changed bool, err error) {
	texts, sum, err := f.read()
	if err != nil {
		return false, err
	}
	if sum != f.seen {
		f.seen = sum
		return false, nil // a write may be in progress; wait for two identical reads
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

// Reloader hot-reloads token and certificate files.
type Reloader []*reloaded

// Add loads and applies a setting's files, and watches them for changes.
func (l *Reloader) Add(c *config.Config, key string, use func(texts [][]byte) error, files ...File) error {
	f := &reloaded{key: key, files: files, use: use}
	texts, sum, err := f.read()
	if err == nil {
		err = use(texts)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", c.Ref(key), err)
	}
	f.seen, f.used = sum, sum
	*l = append(*l, f)
	return nil
}

// watch polls for changes until ctx is done. A value on reload causes an immediate reload.
func (l *Reloader) watch(ctx context.Context, reload <-chan struct{}, logger *zap.Logger) {
	tick := time.NewTicker(reloadInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-reload:
			l.Check(logger) // the second check, below, applies what this one sees
		case <-tick.C:
		}
		l.Check(logger)
	}
}

// Reload immediately reloads the node's certificates, tokens and cluster secret.
func (n *Node) Reload() {
	n.logger.Info("reloading certificates, tokens and the cluster secret")
	select {
	case n.reload <- struct{}{}:
	default: // a reload is already pending
	}
	if _, stored := n.keeper.(keyring.Stored); stored { // followSecrets rereads it
		return
	}
	if err := n.keys.Reload(); err != nil {
		n.logger.Error("cannot reload the cluster secret file; keeping the previous secrets", zap.Error(err))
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
			logger.Error("cannot reload a changed file; keeping the previous contents", zap.String("setting", f.key),
				zap.Error(err))
		case changed:
			f.problem.Store(nil)
			logger.Info("the node uses the new contents of a changed file", zap.String("setting", f.key))
		}
	}
}

// Refused reports, by setting, whether the current contents of its files were rejected.
func (l Reloader) Refused() map[string]bool {
	all := make(map[string]bool, len(l))
	for _, f := range l {
		all[f.key] = f.problem.Load() != nil
	}
	return all
}
