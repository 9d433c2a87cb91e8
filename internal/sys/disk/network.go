package disk

import (
	"slices"
	"strings"

	"github.com/prometheus/procfs"
)

// networks lists the types of file systems that several machines can share.
var networks = []string{
	"nfs", "nfs4", "cifs", "smb3", "9p", "ceph", "afs", "lustre", "gpfs", "beegfs", "ocfs2", "gfs2",
	"fuse.sshfs", "fuse.glusterfs", "fuse.ceph", "fuse.juicefs", "fuse.rclone", "fuse.s3fs",
}

// NetworkAt returns the type of the network file system that holds path, such as nfs4. It returns an empty string for a local disk,
// and on systems without /proc. path must be absolute and without symbolic links. NetworkAt does not use the file system itself,
// because one that has lost its server may never answer.
func NetworkAt(path string) string {
	mounts, err := procfs.GetMounts()
	if err != nil {
		return ""
	}
	kind, longest := "", 0
	for _, m := range mounts {
		point := strings.TrimSuffix(m.MountPoint, "/") + "/"
		if strings.HasPrefix(path+"/", point) && len(point) >= longest { // of two mounts at one point, the later one is in use
			kind, longest = m.FSType, len(point)
		}
	}
	if slices.Contains(networks, kind) {
		return kind
	}
	return ""
}
