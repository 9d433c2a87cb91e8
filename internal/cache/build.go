package cache

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"io"
	"os"
	"runtime"
	"sync"

	"go.uber.org/zap"
)

// hashExecutable identifies the running build of the program, by the hash of its executable. It reads the file once.
//
// Nodes share values only within one build. Two programs on one store may each have a cache named "roles" with other
// contents, and a release that corrects a load function must not get its values from the previous release. The version
// in Go's build information would not do: it is the same for all builds outside a repository, as in most Dockerfiles.
var hashExecutable = sync.OnceValues(func() (string, error) {
	// On Linux, this is the running file even if a deployment has already put another one in its place.
	path := "/proc/self/exe"
	if runtime.GOOS != "linux" {
		var err error
		if path, err = os.Executable(); err != nil {
			return "", err
		}
	}
	file, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer file.Close()
	hash := sha256.New()
	if _, err := io.Copy(hash, file); err != nil {
		return "", err
	}
	return hex.EncodeToString(hash.Sum(nil)[:16]), nil
})

// buildID returns the result of hashExecutable. If that fails, it returns a random ID, so the node shares no values.
func buildID(logger *zap.Logger) string {
	hash, err := hashExecutable()
	if err != nil {
		logger.Warn("cannot read this program's executable, so this node loads all values of its caches itself",
			zap.Error(err))
		return rand.Text()
	}
	return hash
}
