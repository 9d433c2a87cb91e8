//go:build linux

package deploy

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/moby/patternmatcher"
	"github.com/moby/patternmatcher/ignorefile"
)

// image is a minimal model of a container image.
type image struct {
	root       string            // root file system; empty for third-party images, which use host binaries
	owners     map[string]string // uid:gid of paths not owned by root
	user       string            // uid:gid
	workdir    string
	entrypoint []string
	command    []string
}

// dockerIgnore returns Docker's own matcher for .dockerignore.
func dockerIgnore() (*patternmatcher.PatternMatcher, error) {
	file, err := os.Open(filepath.Join(repository, ".dockerignore"))
	if err != nil {
		return nil, err
	}
	defer file.Close()
	patterns, err := ignorefile.ReadAll(file)
	if err != nil {
		return nil, err
	}
	return patternmatcher.New(patterns)
}

// copyContext copies the build context of a fresh clone to dir.
func copyContext(dir string) error {
	ignore, err := dockerIgnore()
	if err != nil {
		return err
	}
	files, err := output(exec.Command("git", "-C", repository, "ls-files", "-z", "-co", "--exclude-standard"))
	if err != nil {
		return err
	}
	for name := range strings.SplitSeq(strings.TrimSuffix(files, "\x00"), "\x00") {
		ignored, err := ignore.MatchesOrParentMatches(name)
		if err != nil {
			return err
		}
		text, err := os.ReadFile(filepath.Join(repository, name))
		if ignored || errors.Is(err, fs.ErrNotExist) { // deleted, but not yet committed
			continue
		}
		path := filepath.Join(dir, name)
		err = errors.Join(err, os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, text, 0o644))
		if err != nil {
			return err
		}
	}
	return nil
}

// klatchImage interprets the Dockerfile, using the host's Go toolchain instead of the build image.
var klatchImage = sync.OnceValues(func() (image, error) {
	built := image{root: filepath.Join(scratch, "image"), owners: map[string]string{}}
	src, out := filepath.Join(scratch, "src"), filepath.Join(scratch, "out")
	text, err := os.ReadFile(filepath.Join(repository, "Dockerfile"))
	if err != nil {
		return built, err
	}
	env := os.Environ()
	shell := func(script string, args ...string) error {
		cmd := exec.Command("sh", append([]string{"-ec", "umask 022; " + script, "sh"}, args...)...)
		cmd.Dir, cmd.Env = src, env
		_, err := output(cmd)
		return err
	}
	for line := range strings.Lines(strings.ReplaceAll(string(text), "\\\n", "")) {
		instruction, rest, _ := strings.Cut(strings.TrimSpace(line), " ")
		args := strings.Fields(rest)
		switch {
		case slices.Contains([]string{"", "#", "FROM", "EXPOSE", "STOPSIGNAL", "HEALTHCHECK"}, instruction):
		case rest == "go.mod go.sum ./" || rest == "go mod download": // a layer that only caches the modules
		case instruction == "ARG":
			env = append(env, rest)
		case instruction == "RUN":
			err = shell(strings.ReplaceAll(rest, " /out/", " "+out+"/"))
		case instruction == "COPY" && rest == ". .":
			err = copyContext(src)
		case instruction == "COPY" && args[0] == "--from=build":
			from, to := strings.Replace(args[len(args)-2], "/out/", out+"/", 1), args[len(args)-1]
			if owner, ok := strings.CutPrefix(args[1], "--chown="); ok {
				built.owners[to] = owner
			}
			if strings.HasPrefix(from, out) { // the rest comes from the build image
				err = shell(`mkdir -p "$(dirname "$2")"; cp -r "$1" "$2"`, from, built.root+to)
			}
		case instruction == "USER":
			built.user = rest
		case instruction == "WORKDIR":
			built.workdir = rest
		case instruction == "ENTRYPOINT":
			err = json.Unmarshal([]byte(rest), &built.entrypoint)
		case instruction == "CMD":
			err = json.Unmarshal([]byte(rest), &built.command)
		default:
			err = errors.New("this test does not implement the instruction")
		}
		if err != nil {
			return built, fmt.Errorf("in the Dockerfile: %s: %w", strings.TrimSpace(line), err)
		}
	}
	return built, nil
})

// klatchBinary returns the path of the binary in the image.
func klatchBinary(t *testing.T) string {
	t.Helper()
	built, err := klatchImage()
	check(t, err)
	return built.root + built.entrypoint[0]
}

func TestImageBuildsFromDockerContext(t *testing.T) {
	if got := run(t, klatchBinary(t), "version"); !strings.Contains(got, "dev") {
		t.Errorf("klatch version = %q, want the default of the build argument, dev", got)
	}
}

func TestImageContainsLicenses(t *testing.T) {
	built, err := klatchImage()
	check(t, err)
	for name, want := range map[string]string{"copyright": "Apache License", "libraries": "hashicorp/memberlist"} {
		text, err := os.ReadFile(filepath.Join(built.root, "usr/share/doc/klatch", name))
		if !strings.Contains(string(text), want) {
			t.Errorf("the image's %s has %d bytes, %v; want a text with %q", name, len(text), err, want)
		}
	}
}

func TestDockerContextExcludesSecrets(t *testing.T) {
	ignore, err := dockerIgnore()
	check(t, err)
	for _, name := range []string{".env", ".git/config", "deploy/secrets/admin_token", "klatch-data/secret"} {
		if ignored, err := ignore.MatchesOrParentMatches(name); !ignored || err != nil {
			t.Errorf("%s is ignored = %t, %v; want true", name, ignored, err)
		}
	}
}
