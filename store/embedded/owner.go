package embedded

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"strconv"

	"klatch/internal/platform"
	"klatch/store"
	"klatch/store/internal/remote"
)

// checkOwner returns an error if a command runs as a different user (usually root) than the node that owns dir. The
// node would be unable to read the files that the command creates.
func checkOwner(dir string, uid int) error {
	info, err := os.Stat(filepath.Join(dir, remote.MembersFile)) // only a node writes this file
	if err != nil {
		return nil // the caller explains what is missing
	}
	owner, known := platform.Owner(info)
	if !known || owner == uid || owner == 0 {
		return nil
	}
	name := fmt.Sprintf("'#%d'", owner)
	if found, err := user.LookupId(strconv.Itoa(owner)); err == nil {
		name = found.Username
	}
	return fmt.Errorf("the node of %s runs as another user, and could not read the recovered data: "+
		"run this command again with sudo -u %s", dir, name)
}

// checkReadable returns an error if this process lacks permission to read the data in dir, which would otherwise look
// like an empty directory.
func checkReadable(dir string) error {
	if _, err := os.ReadDir(walDir(memberDir(dir))); errors.Is(err, fs.ErrPermission) {
		return fmt.Errorf("%w: %w: give the data to the user of the node with chown -R %d %s",
			store.ErrInvalid, err, os.Geteuid(), dir)
	}
	return nil
}
