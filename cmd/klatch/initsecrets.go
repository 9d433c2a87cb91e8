package main

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"unicode"

	"klatch/internal/access"
	"klatch/internal/cli"
	"klatch/internal/platform/atomicfile"
	"klatch/internal/platform/userfile"
	"klatch/internal/secret"
)

const (
	// minSupplied is the minimum length of a supplied secret. Nodes store tokens as unsalted hashes.
	minSupplied = 16

	clusterSecretName = "cluster_secret"
	apiTokensName     = "api_tokens"
)

// deploymentSecret is a file that klatch init --secrets-dir writes.
type deploymentSecret struct {
	name  string
	mode  fs.FileMode // 0644 if read by a container running as another user
	scope string      // API token scope; empty for other secrets
}

var deploymentSecrets = []deploymentSecret{
	{clusterSecretName, 0o600, ""},
	{"admin_token", 0o600, "admin"},
	{"app_token", 0o600, "write"},
	{"metrics_token", 0o644, "metrics"},
	{"grafana_password", 0o644, ""},
	{"store_password", 0o600, ""},
	{"couchbase_admin_password", 0o600, ""},
}

func (s deploymentSecret) variable() string { return cli.SuppliedPrefix + strings.ToUpper(s.name) }

func (s deploymentSecret) generate() string {
	if s.name == clusterSecretName {
		return secret.New().Encode()
	}
	return rand.Text()
}

// tokenLine returns the line of api_tokens for a token with the given value.
func (s deploymentSecret) tokenLine(value string) (string, error) {
	return access.TokenLine(strings.TrimSuffix(s.name, "_token"), value, s.scope)
}

func (s deploymentSecret) check(value string) error {
	if s.name == clusterSecretName {
		_, err := secret.Parse(value)
		return err
	}
	if len(value) < minSupplied || strings.ContainsFunc(value, unicode.IsSpace) || value[0] == '#' {
		return fmt.Errorf("use at least %d characters, without spaces or a leading #", minSupplied)
	}
	return nil
}

// provisionSecrets writes the supplied secrets to dir, generates the missing ones, and updates the token hashes in
// api_tokens. It is idempotent, and writes nothing if a supplied secret is invalid. It reports the names of the files
// written, never their contents.
func provisionSecrets(dir string, getenv func(string) string, report io.Writer) error {
	type write struct {
		name, text, verb string
		mode             fs.FileMode
	}
	var writes []write
	oldTokens, err := readIfExists(filepath.Join(dir, apiTokensName))
	if err != nil {
		return err
	}
	tokens := oldTokens
	owners := map[string]string{} // token name by value
	for _, s := range deploymentSecrets {
		value, err := readIfExists(filepath.Join(dir, s.name))
		if err != nil {
			return err
		}
		switch supplied := getenv(s.variable()); {
		case supplied != "" && supplied != value:
			if err := s.check(supplied); err != nil {
				return cli.Usagef("%s: %w", s.variable(), err)
			}
			value = supplied
			writes = append(writes, write{s.name, value, "Supplied", s.mode})
		case value == "":
			value = s.generate()
			writes = append(writes, write{s.name, value, "Generated", s.mode})
		}
		if s.scope == "" {
			continue
		}
		if other := owners[value]; other != "" {
			return cli.Usagef("%s and %s are equal: give each token its own value", other, s.name)
		}
		owners[value] = s.name
		line, err := s.tokenLine(value)
		if err != nil {
			return err
		}
		tokens = setTokenLine(tokens, line)
	}
	if tokens != oldTokens {
		writes = append(writes, write{apiTokensName, tokens, "Updated", 0o600})
	}
	if err := atomicfile.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	for _, w := range writes {
		path := filepath.Join(dir, w.name)
		if err := atomicfile.WriteFile(path, []byte(w.text+"\n"), w.mode); err != nil {
			return fmt.Errorf("write %s: %w", path, err)
		}
		fmt.Fprintln(report, w.verb, path)
	}
	return nil
}

// setTokenLine replaces the line with the same token name in a token file's text, or appends it.
func setTokenLine(text, line string) string {
	name := strings.Fields(line)[0]
	lines := strings.Split(text, "\n")
	i := slices.IndexFunc(lines, func(other string) bool {
		fields := strings.Fields(other)
		return len(fields) > 0 && fields[0] == name
	})
	if i < 0 {
		return strings.TrimSpace(text + "\n" + line)
	}
	lines[i] = line
	return strings.Join(lines, "\n")
}

// readIfExists returns a file's contents with surrounding whitespace trimmed, or "" if it does not exist.
func readIfExists(path string) (string, error) {
	text, err := userfile.Read(path)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	return strings.TrimSpace(string(text)), err
}
