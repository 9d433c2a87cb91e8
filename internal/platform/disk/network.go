package disk

import (
	"slices"
	"strings"

	"github.com/prometheus/procfs"
)

// networks lists the network and cluster file system types.
var networks = []string{
	"nfs", "nfs4", "cifs", "smb3", "9p", "ceph", "afs", "lustre", "gpfs", "beegfs", "ocfs2", "gfs2",
	"fuse.sshfs", "fuse.glusterfs", "fuse.ceph", "fuse.juicefs", "fuse.rclone", "fuse.s3fs",
}

// NetworkAt returns the type of the network file system that holds path, such as nfs4. It returns "" for a local disk,
// and on systems without /proc. path must be absolute and free of symlinks. NetworkAt does not access the file system
// itself, which may hang if its server is down.
func NetworkAt(path string) string {
	mounts, err := procfs.GetMounts()
	if err != nil {
		return ""
	}
	kind, longest := "", 0
	for _, m := range mounts {
		point := strings.TrimSuffix(m.MountPoint, "/") + "/"
		if strings.HasPrefix(path+"/", point) && len(point) >= longest { // a later mount shadows an earlier one
			kind, longest = m.FSType, len(point)
		}
	}
	if slices.Contains(networks, kind) {
		return kind
	}
	return ""
}
