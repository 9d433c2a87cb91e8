package disk_test

import (
	"path/filepath"
	"testing"

	"klatch/internal/platform/disk"
	"klatch/internal/testkit/disktest"
)

func TestNetworkAtDetectsNetworkMounts(t *testing.T) {
	disktest.Run(t, func(t *testing.T, dir string) {
		file := filepath.Join(dir, "data", "klatch.db")
		if kind := disk.NetworkAt(file); kind != "" {
			t.Errorf("NetworkAt(local disk) = %q, want none", kind)
		}
		disktest.MountRemote(t, dir)
		if kind := disk.NetworkAt(file); kind != "fuse.sshfs" {
			t.Errorf("NetworkAt(sshfs mount) = %q, want fuse.sshfs", kind)
		}
		if kind := disk.NetworkAt(dir + "-other"); kind != "" {
			t.Errorf("NetworkAt(sibling directory) = %q, want none", kind)
		}
	})
}
