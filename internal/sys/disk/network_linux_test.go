package disk_test

import (
	"path/filepath"
	"testing"

	"klatch/internal/sys/disk"
	"klatch/internal/testkit/disktest"
)

func TestAFileOnANetworkFileSystemIsRecognised(t *testing.T) {
	disktest.Run(t, func(t *testing.T, dir string) {
		file := filepath.Join(dir, "data", "klatch.db")
		if kind := disk.NetworkAt(file); kind != "" {
			t.Errorf("a local disk is %q", kind)
		}
		disktest.MountRemote(t, dir)
		if kind := disk.NetworkAt(file); kind != "fuse.sshfs" {
			t.Errorf("the file system of ssh is %q", kind)
		}
		if kind := disk.NetworkAt(dir + "-other"); kind != "" {
			t.Errorf("a directory beside it is %q", kind)
		}
	})
}
