package config

import (
	"fmt"
	"slices"
	"sync/atomic"

	"klatch/internal/setting"
)

// File is a configuration file from which a running node reloads its live settings; see [setting.Setting].Live. All
// copies of a Config share it, so reloaded values survive a restart of the node within its process.
type File struct {
	Path string

	parse    func(text []byte) (Contents, error)
	initial  Contents
	accepted atomic.Pointer[Contents]
}

// Contents is one version of a configuration file.
type Contents struct {
	Text    []byte
	Written map[string]string // the raw values in Text, by key
	Merged  map[string]string // the same, after flags and the environment have overridden them
}

// NewFile returns a file with the given contents. parse reads later versions, and rejects invalid ones.
func NewFile(path string, initial Contents, parse func(text []byte) (Contents, error)) *File {
	f := &File{Path: path, parse: parse, initial: initial}
	f.accepted.Store(&initial)
	return f
}

// Text returns the version of the file that was last accepted.
func (f *File) Text() []byte { return f.accepted.Load().Text }

// liveSettings returns the settings that c reloads from its file.
func (c *Config) liveSettings() []setting.Setting {
	return slices.DeleteFunc(c.settings(), func(s setting.Setting) bool {
		return c.File == nil || !s.Live || slices.Contains(c.inactive, s.Key)
	})
}

// CanReload reports whether c has a file, and a live setting that has an effect on this node.
func (c *Config) CanReload() bool { return len(c.liveSettings()) > 0 }

// Current returns a copy of c with the latest values of the live settings. It is safe for concurrent use.
func (c *Config) Current() *Config {
	current := *c
	current.sections = cloneSections(c.sections)
	for _, s := range current.liveSettings() {
		_ = s.Set(s.Text(c.File.accepted.Load().Merged)) // valid, or it would not have been accepted
	}
	return &current
}

// Reload accepts a new version of c.File for [Config.Current]. If the text is invalid, has lost a live setting or
// changes one in vain, Reload returns an error and has no effect. Calls must not overlap.
func (c *Config) Reload(text []byte) error {
	next, err := c.File.parse(text)
	if err != nil {
		return err
	}
	previous := c.File.accepted.Load()
	for _, s := range c.liveSettings() {
		written := next.Written[s.Key]
		switch {
		case written == previous.Written[s.Key]:
			continue
		case written == "":
			return fmt.Errorf("the file no longer has %s, and may be half-written; for none, write %[1]s: []", s.Key)
		case written != next.Merged[s.Key]:
			return fmt.Errorf("a flag or an environment variable overrides %s; restart the node without it", s.Key)
		}
	}
	c.File.accepted.Store(&next)
	return nil
}

// AwaitingRestart returns the keys of the settings that have changed in c.File but are not live.
func (c *Config) AwaitingRestart() (keys []string) {
	for _, s := range c.settings() {
		if !s.Live && s.Text(c.File.accepted.Load().Merged) != s.Text(c.File.initial.Merged) {
			keys = append(keys, s.Key)
		}
	}
	return keys
}
