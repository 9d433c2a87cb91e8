package secret

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
)

// ErrExposed is returned for a secret file that other users of the machine can read.
var ErrExposed = errors.New("others can read it")

// mountedSecrets is the directory where Docker and Podman mount the secrets of a container. ReadFile does not check the
// modes there: they are 0444 or come from the host, and no other user works in the container.
const mountedSecrets = "/run/secrets/"

// ReadFile reads a file with a secret, such as a token, a password or the key of a certificate. It returns ErrExposed
// if other users can read the file. The message of the error has the command that fixes the mode.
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
	return io.ReadAll(file)
}

func mounted(path string) bool {
	path, err := filepath.Abs(path)
	return err == nil && strings.HasPrefix(path, mountedSecrets)
}

// ReadLines reads a secret file like ReadFile. It returns the lines without blank lines and comments. If no line is
// left, it returns an error.
func ReadLines(path string) ([]string, error) {
	text, err := ReadFile(path)
	if err != nil {
		return nil, err
	}
	var lines []string
	for line := range strings.Lines(string(text)) {
		if line = strings.TrimSpace(line); line != "" && !strings.HasPrefix(line, "#") {
			lines = append(lines, line)
		}
	}
	if len(lines) == 0 {
		return nil, fmt.Errorf("%s is empty", path)
	}
	return lines, nil
}
