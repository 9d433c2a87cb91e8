package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"klatch/internal/platform/atomicfile"
)

// The node of klatch run has a free port and a new token. It leaves that token in a private directory, in a file that
// is named after its admin address, so that the user's other commands find both.

const tokenSuffix = ".token"

// runsDir returns the directory of the current user's token files.
func runsDir() string { return filepath.Join(os.TempDir(), "klatch-run-"+strconv.Itoa(os.Getuid())) }

// checkRunsDir fails unless only the current user has access. Anyone can create a directory of that name.
func checkRunsDir() error {
	info, err := os.Lstat(runsDir())
	if err != nil {
		return err
	}
	owner, _ := info.Sys().(*syscall.Stat_t)
	if !info.IsDir() || info.Mode().Perm() != 0o700 || owner == nil || int(owner.Uid) != os.Getuid() {
		return fmt.Errorf("%s is not a private directory of this user", runsDir())
	}
	return nil
}

// WriteRunToken saves the token for the admin API at address, and returns the path of the file.
func WriteRunToken(address, token string) (string, error) {
	if err := os.Mkdir(runsDir(), 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return "", err
	}
	if err := checkRunsDir(); err != nil {
		return "", err
	}
	path := filepath.Join(runsDir(), address+tokenSuffix)
	if err := atomicfile.WriteFile(path, []byte(token+"\n"), 0o600); err != nil {
		return "", err
	}
	return path, nil
}

// runs returns the token files of the current user's nodes, by admin address. Those of killed nodes may be among them.
func runs() map[string]string {
	if checkRunsDir() != nil {
		return nil
	}
	files := map[string]string{}
	entries, _ := os.ReadDir(runsDir()) // on error, use what was read
	for _, entry := range entries {
		if address, ok := strings.CutSuffix(entry.Name(), tokenSuffix); ok {
			files[address] = filepath.Join(runsDir(), entry.Name())
		}
	}
	return files
}

// findRun returns the admin address to use if the user has named none. That is the node whose token file is in use, as
// under klatch run itself; or else the usual address, unless only a node of klatch run is listening.
func findRun(usual, tokenFile string) (string, error) {
	files := runs()
	for address, path := range files {
		if path == tokenFile {
			return address, nil
		}
	}
	if len(files) == 0 || tokenFile != "" || isListening(usual) {
		return usual, nil
	}
	var live []string
	for address := range files {
		if isListening(address) {
			live = append(live, address)
		}
	}
	switch len(live) {
	case 0:
		return usual, nil
	case 1:
		return live[0], nil
	}
	slices.Sort(live)
	return "", Usagef("klatch run has several nodes here: choose one with --admin %s", strings.Join(live, " or "))
}

func isListening(address string) bool {
	conn, err := net.DialTimeout("tcp", address, time.Second)
	if err == nil {
		conn.Close()
	}
	return err == nil
}

// useRun points c at a node of klatch run, if the user means one. named is true if --admin was given.
func (c *Client) useRun(named bool) (err error) {
	given := cmp.Or(c.tokenFile, os.Getenv(TokenFileEnv))
	if !named {
		if c.Base, err = findRun(c.Base, given); err != nil {
			return err
		}
	}
	address := strings.NewReplacer("http://", "", "https://", "", "/", "", "localhost:", "127.0.0.1:").Replace(c.Base)
	if path := runs()[address]; path != "" && (given == "" || filepath.Dir(given) == runsDir()) {
		c.tokenFile = path
	}
	return nil
}
