package node

import (
	"context"
	"crypto/sha256"
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"klatch/internal/config"
	"klatch/internal/membership/drift"
	"klatch/internal/membership/keyring"
	"klatch/internal/telemetry/health"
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
	for _, file := range f.files {
		text, err := file.Read(file.Path)
		if err != nil {
			return nil, sum, err
		}
		texts = append(texts, text)
	}
	return texts, checksum(texts...), nil
}

func checksum(texts ...[]byte) [sha256.Size]byte {
	all := sha256.New()
	for _, text := range texts {
		fmt.Fprintf(all, "%d %s", len(text), text)
	}
	return [sha256.Size]byte(all.Sum(nil))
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

// Reloader hot-reloads files, such as those with tokens and certificates.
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
func (l *Reloader) watch(ctx context.Context, reload <-chan struct{}, problems *health.Problems, logger *zap.Logger) {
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
		l.report(problems)
	}
}

// report raises health.FileRefused while a file is rejected. It leaves the cause to the log, since that may quote the
// file, and anyone can read /readyz.
func (l Reloader) report(problems *health.Problems) {
	var keys []string
	for _, f := range l {
		if f.problem.Load() != nil {
			keys = append(keys, f.key)
		}
	}
	problems.SetIf(keys != nil, health.FileRefused,
		"cannot reload the file of %s, so its previous contents stay in effect: correct it; the log has the cause",
		strings.Join(keys, " and "))
}

// loadSettings records the settings that must agree across nodes, and watches the configuration file for live ones.
func (n *Node) loadSettings() {
	n.settings.Store(new(drift.Settings(n.config.Current().ClusterWide())))
	if !n.config.CanReload() {
		return
	}
	sum := checksum(n.config.File.Text()) // the file may have changed since it was read
	n.files = append(n.files, &reloaded{
		key: "config", files: []File{{n.config.File.Path, os.ReadFile}}, use: n.reloadSettings, seen: sum, used: sum,
	})
}

// reloadSettings applies the live settings of a changed configuration file, and announces them to the peers.
func (n *Node) reloadSettings(texts [][]byte) error {
	if err := n.config.Reload(texts[0]); err != nil {
		return err
	}
	current := n.config.Current()
	for _, apply := range n.parts.onReload {
		apply(current)
	}
	n.settings.Store(new(drift.Settings(current.ClusterWide())))
	n.cluster.SetSettings(n.settings.Load().Digest())
	if pending := n.config.AwaitingRestart(); len(pending) > 0 {
		n.logger.Warn("some changed settings take effect only after a restart", zap.Strings("settings", pending))
	}
	return nil
}

// Reload immediately reloads the node's live settings, certificates, tokens and cluster secret.
func (n *Node) Reload() {
	n.logger.Info("reloading changed files")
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
