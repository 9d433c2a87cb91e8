package klatch

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"

	"klatch/internal/platform/atomicfile"
)

// programFile, in the default store's directory, names the program that uses the store without Config.Application.
const programFile = "program"

// claimDefaultStore returns an error if another unnamed program has used the store in dir, because each would accept
// the other's logins. A program has the given names, and it is enough that one of them is the same.
func claimDefaultStore(dir string, names []string) error {
	if len(names) == 0 {
		return nil
	}
	if err := atomicfile.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	file := filepath.Join(dir, programFile)
	err := atomicfile.WriteNewFile(file, []byte(strings.Join(names, "\n")+"\n"), 0o600)
	if !errors.Is(err, fs.ErrExist) {
		return err
	}
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	owner := strings.Split(strings.TrimSpace(string(text)), "\n")
	if slices.ContainsFunc(names, func(name string) bool { return slices.Contains(owner, name) }) {
		return nil
	}
	//nolint:staticcheck // a field's name
	return fmt.Errorf(`Application: name your program, such as "shop": %s has the sessions of the program %s, `+
		`whose logins yours would accept. If that is your program under an earlier name, delete %s`,
		dir, owner[0], file)
}

// programNames returns the import path of the main package, and the folder and file of its function main. "go run
// main.go" has only the latter, and a moved checkout only the former. A test has none: it belongs to its program.
func programNames() (names []string) {
	info, ok := debug.ReadBuildInfo()
	if ok && strings.HasSuffix(info.Path, ".test") {
		return nil
	}
	if ok && info.Path != "" && info.Path != "command-line-arguments" {
		names = append(names, info.Path)
	}
	callers := make([]uintptr, 256)
	frames := runtime.CallersFrames(callers[:runtime.Callers(0, callers)])
	var outermost string
	for more := true; more; {
		var frame runtime.Frame
		frame, more = frames.Next()
		if strings.HasPrefix(frame.Function, "main.") {
			outermost = frame.File
		}
	}
	if outermost != "" {
		names = append(names, path.Join(path.Base(path.Dir(outermost)), path.Base(outermost)))
	}
	return names
}
