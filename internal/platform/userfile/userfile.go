// Package userfile reads the text files that people write, and resolves the paths that they type.
package userfile

import (
	"cmp"
	"crypto/tls"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

var (
	// forShell matches the start of a path that only a shell could complete, such as ~ann/, $HOME or %APPDATA%.
	forShell = regexp.MustCompile(`^(~[\w.-]+/|\$[A-Za-z_]\w*(/|$)|\$\{[^}]+\}|%[A-Za-z_]\w*%)`)
	// stray matches a path that begins with a space, as in "sqlite: /data/k.db", or with a quote that docker --env-file
	// has passed on. Such a path would be relative, and lead to a directory whose name is that character.
	stray = regexp.MustCompile(`^[\s\p{Zs}"'\p{Pi}]`)
)

// Path replaces a leading ~ with the home directory. No shell does that in a configuration file, or after sqlite:.
// It returns an error for a path that could have two meanings.
func Path(typed string) (string, error) {
	if start := forShell.FindString(typed); start != "" {
		return "", fmt.Errorf("only a shell expands %s: write the full path, or ./%s if that is really its name",
			strings.TrimSuffix(start, "/"), typed)
	}
	if start := stray.FindString(typed); start != "" {
		return "", fmt.Errorf("the path begins with %q: leave that out, or write ./%s if that is really its name",
			start, typed)
	}
	if typed != "~" && !strings.HasPrefix(filepath.ToSlash(typed), "~/") {
		return typed, nil
	}
	// If the data is in a directory named ~, the home directory would give the node an empty store and a new secret.
	if _, err := os.Lstat("~"); err == nil {
		return "", fmt.Errorf("%s could be in the home directory, or in the directory named ~ that exists here: "+
			"write the full path, or ./%[1]s for the latter", typed)
	}
	home, err := os.UserHomeDir()
	if err != nil {
		return "", fmt.Errorf("%s: %w: write the full path", typed, err)
	}
	return home + typed[len("~"):], nil
}

// Read returns the text in the file at a typed path; see [Path] and [Decode].
func Read(typed string) ([]byte, error) {
	path, err := Path(typed)
	if err != nil {
		return nil, err
	}
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	return Decode(data)
}

// ReadKeyPair is like [tls.LoadX509KeyPair], but uses [Read].
func ReadKeyPair(certPath, keyPath string) (tls.Certificate, error) {
	cert, certErr := Read(certPath)
	key, keyErr := Read(keyPath)
	if err := cmp.Or(certErr, keyErr); err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(cert, key)
}

// Decode returns the text of a file that begins with a byte order mark, as Windows writes it in UTF-8 or UTF-16. It
// returns any other file byte for byte, because a password need not be valid UTF-8.
func Decode(data []byte) ([]byte, error) {
	text, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), data)
	return text, err
}
