package cli

import (
	"cmp"
	"fmt"
	"os"
	"strings"

	"klatch/internal/platform/userfile"
	"klatch/internal/secret"
)

// TokenFileEnv is the environment variable that provides the default for --token-file.
const TokenFileEnv = "KLATCH_TOKEN_FILE"

// ReadToken reads a token from path, or else from the file that TokenFileEnv names. It returns "" if neither is set.
func ReadToken(path string) (string, error) {
	path = cmp.Or(path, os.Getenv(TokenFileEnv))
	if path == "" {
		return "", nil
	}
	text, err := readSecret(path)
	if err != nil {
		return "", fmt.Errorf("--token-file (%s): %w", TokenFileEnv, err)
	}
	token := strings.TrimSpace(string(text))
	if token == "" || strings.ContainsAny(token, " \t\r\n") {
		return "", fmt.Errorf("--token-file (%s): %s must hold one token and nothing else", TokenFileEnv, path)
	}
	return token, nil
}

// readSecret is like [secret.ReadFile] for a path as the user has typed it.
func readSecret(typed string) ([]byte, error) {
	path, err := userfile.Path(typed)
	if err != nil {
		return nil, err
	}
	return secret.ReadFile(path)
}
