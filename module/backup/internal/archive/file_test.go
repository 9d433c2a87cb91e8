package archive_test

import (
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"klatch/module/backup/internal/archive"
	"klatch/store/memory"
)

func TestSaveReplacesOnlyBackups(t *testing.T) {
	s := memory.New(memory.Options{})
	defer s.Close()
	write := func(out io.Writer) error {
		_, err := archive.Write(t.Context(), s, time.Now(), out)
		return err
	}
	for old, want := range map[string]bool{"": true, `{"klatch`: true, "SQLite format 3\x00": false, "key\n": false} {
		path := filepath.Join(t.TempDir(), "file")
		if err := os.WriteFile(path, []byte(old), 0o600); err != nil {
			t.Fatal(err)
		}
		for range 2 { // the second call finds a complete backup
			_, _, err := archive.Save(path, write)
			got, _ := os.ReadFile(path)
			if replaced := string(got) != old; replaced != want || (err == nil) != want {
				t.Errorf("Save over %q: got replaced = %v and error %v, want replaced = %v", old, replaced, err, want)
			}
		}
	}
}
