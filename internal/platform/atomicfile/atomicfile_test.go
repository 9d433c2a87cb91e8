package atomicfile

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
)

func TestWriteFileReplacesOnlyWhenAllowed(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "file")
	for _, step := range []struct {
		write      func(string, []byte, fs.FileMode) error
		data, want string
		err        error
	}{
		{WriteNewFile, "first", "first", nil},
		{WriteNewFile, "second", "first", fs.ErrExist},
		{WriteFile, "third", "third", nil},
	} {
		if err := step.write(path, []byte(step.data), 0o644); !errors.Is(err, step.err) {
			t.Errorf("write %q: error = %v, want %v", step.data, err, step.err)
		}
		if got, err := os.ReadFile(path); err != nil || string(got) != step.want {
			t.Errorf("after writing %q: content = %q, %v, want %q", step.data, got, err, step.want)
		}
		if entries, err := os.ReadDir(dir); err != nil || len(entries) != 1 {
			t.Errorf("after writing %q: directory = %v, %v, want no temporary file", step.data, entries, err)
		}
	}
}
