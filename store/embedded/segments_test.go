package embedded

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/fileutil"
	"go.uber.org/zap"
)

// createSegments fills a directory with empty segments, and returns a function that lists those that remain.
func createSegments(t *testing.T, count int) (dir string, list func() []string) {
	dir = t.TempDir()
	for i := range count {
		if err := os.WriteFile(filepath.Join(dir, fmt.Sprintf("%016x.wal", i)), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir, func() []string {
		names, err := fileutil.ReadDir(dir)
		if err != nil {
			t.Fatal(err)
		}
		return names
	}
}

func TestPurgeDeletesUnlockedSegmentsOneAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, list := createSegments(t, 10)
		all := list()
		needed, err := fileutil.TryLockFile(filepath.Join(dir, all[5]), os.O_WRONLY, 0)
		if err != nil {
			t.Fatal(err)
		}
		left := all
		wantLeft := func(want []string) {
			for range 200 {
				time.Sleep(400 * time.Millisecond)
				before := len(left)
				left = list()
				if deleted := before - len(left); deleted > 1 {
					t.Errorf("%d segments were deleted at once, want at most 1", deleted)
				}
			}
			if !slices.Equal(left, want) {
				t.Errorf("segments = %q, want %q", left, want)
			}
		}
		go purgeSegments(dir, t.Context().Done(), nil, zap.NewNop())
		wantLeft(all[5:])
		needed.Close()
		wantLeft(all[len(all)-keptSegments:])
	})
}
