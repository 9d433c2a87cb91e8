package secret

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"klatch/internal/platform"
	"klatch/internal/platform/userfile"
)

// ErrExposed is returned for a secret file that other users can read.
var ErrExposed = errors.New("others can read it")

// mountedSecrets is where Docker and Podman mount a container's secrets. ReadFile skips the permission check there: the
// modes are 0444 or inherited from the host, and the container has no other users.
const mountedSecrets = "/run/secrets/"

// ReadFile reads a file that holds a credential, such as a token, password or private key. It returns ErrExposed if
// other users can read the file; the error includes the command that fixes the mode. It returns the text as
// [userfile.Decode] does.
func ReadFile(path string) ([]byte, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return nil, err
	}
	if exposed(info) && !mounted(path) {
		return nil, fmt.Errorf("%s: %w (mode %04o): chmod 600 %s", path, ErrExposed, info.Mode().Perm(), path)
	}
	data, err := io.ReadAll(file)
	if err != nil {
		return nil, err
	}
	return userfile.Decode(data)
}

// exposed reports whether anyone but the owner can read or modify a file. A root-owned file may be group-readable,
// which is how packages, systemd and Kubernetes pass a secret to an unprivileged service.
func exposed(info fs.FileInfo) bool {
	owner, known := platform.Owner(info)
	if !known { // Windows controls access with ACLs, which klatch does not inspect
		return false
	}
	others := info.Mode().Perm() & 0o077
	if owner == 0 && os.Geteuid() != 0 {
		others &^= 0o040
	}
	return others != 0
}

func mounted(path string) bool {
	path, err := filepath.Abs(path)
	return err == nil && strings.HasPrefix(path, mountedSecrets)
}

// ReadLines is like ReadFile but returns the file's lines, skipping blank lines and comments. It fails if none remain.
func ReadLines(path string) ([]string, error) {
	text, err := ReadFile(path)
	if err != nil {
		return nil, err
	}
	var lines []string
	for line := range strings.Lines(string(text)) {
		line = strings.TrimSpace(line)
		if line != "" && !strings.HasPrefix(line, "#") {
			lines = append(lines, line)
		}
	}
	if len(lines) == 0 {
		return nil, fmt.Errorf("%s is empty", path)
	}
	return lines, nil
}
