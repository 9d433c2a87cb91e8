package access

import (
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"regexp"
	"strings"
)

// Token is a caller that the node knows. The node stores only the hash of the token's secret.
type Token struct {
	Name   string
	hash   [sha256.Size]byte
	grants []grant
}

// Allows reports whether the token has a scope for a tenant. If tenant is empty, the token needs the scope for all tenants.
func (t *Token) Allows(scope Scope, tenant string) bool {
	for _, g := range t.grants {
		if g.scope >= scope && (g.tenant == "" || g.tenant == tenant) {
			return true
		}
	}
	return false
}

// FirstTenant returns the first tenant that the token names with at least this scope. It is empty if there is none.
func (t *Token) FirstTenant(scope Scope) string {
	for _, g := range t.grants {
		if g.scope >= scope && g.tenant != "" {
			return g.tenant
		}
	}
	return ""
}

// Tenant returns the tenant that the token is for. It is empty if the token is for all tenants, or for several.
func (t *Token) Tenant() string {
	for _, g := range t.grants {
		if g.tenant != t.grants[0].tenant {
			return ""
		}
	}
	return t.grants[0].tenant
}

// Tokens are the callers that a node knows.
type Tokens []Token

// withSecret returns the token with this secret, or nil. It always takes the same time. Otherwise a caller could measure the time
// to guess a secret.
func (all Tokens) withSecret(secret string) *Token {
	var found *Token
	hash := sha256.Sum256([]byte(secret))
	for i := range all {
		if subtle.ConstantTimeCompare(hash[:], all[i].hash[:]) == 1 {
			found = &all[i]
		}
	}
	return found
}

// named returns the token with this name, or nil.
func (all Tokens) named(name string) *Token {
	for i := range all {
		if all[i].Name == name {
			return &all[i]
		}
	}
	return nil
}

// maxTokens limits the work for each request, because the secret in a request is compared with every token.
const maxTokens = 1000

// tokenName matches the names that are allowed for tokens. Such a name can be a word in the token file, and the common name of a
// certificate.
var tokenName = regexp.MustCompile(`^[A-Za-z0-9._@-]{1,64}$`)

// ParseTokens reads a token file. Each line is "NAME HASH SCOPE,…", a comment, or blank. HASH is the SHA-256
// of the secret in hexadecimal digits, or "-" for a caller with a certificate. The file may have no tokens.
func ParseTokens(text []byte) (Tokens, error) {
	var all Tokens
	number := 0
	for line := range strings.Lines(string(text)) {
		number++
		line = strings.TrimSpace(line)
		if line == "" || strings.HasPrefix(line, "#") {
			continue
		}
		fields := strings.Fields(line)
		if len(fields) != 3 {
			return nil, fmt.Errorf("line %d: use NAME HASH SCOPE,… as klatch token new prints it", number)
		}
		token, err := parseToken(fields[0], fields[1], fields[2])
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", number, err) // do not repeat the line: it may contain a secret
		}
		if all.named(token.Name) != nil {
			return nil, fmt.Errorf("line %d: there is another %s in the file: give each token its own name", number, token.Name)
		}
		all = append(all, token)
	}
	if len(all) > maxTokens {
		return nil, fmt.Errorf("it has %d tokens; use at most %d", len(all), maxTokens)
	}
	return all, nil
}

func parseToken(name, hash, scopes string) (Token, error) {
	token := Token{Name: name}
	if !tokenName.MatchString(name) {
		return Token{}, errors.New("the name of a token has 1 to 64 of A-Z, a-z, 0-9 and ._@-")
	}
	if hash == "-" {
		_, _ = rand.Read(token.hash[:]) // no secret has this random hash; Read never fails
	} else if sum, err := hex.DecodeString(hash); err != nil || len(sum) != len(token.hash) {
		return Token{}, fmt.Errorf("the hash of %s is not 64 hexadecimal digits: klatch token new makes a token with its line", name)
	} else {
		copy(token.hash[:], sum)
	}
	var err error
	token.grants, err = parseGrants(scopes)
	return token, err
}

// NewToken makes a token. It returns the secret for the caller, and the line for the token file. The secret is not stored.
func NewToken(name string, scopes ...string) (secret, line string, err error) {
	random := make([]byte, 32)
	_, _ = rand.Read(random) // never fails
	secret = base64.RawURLEncoding.EncodeToString(random)
	line, err = TokenLine(name, secret, scopes...)
	return secret, line, err
}

// TokenLine returns the line of the token file for a token with this secret.
func TokenLine(name, secret string, scopes ...string) (string, error) {
	hash, granted := fmt.Sprintf("%x", sha256.Sum256([]byte(secret))), strings.Join(scopes, ",")
	_, err := parseToken(name, hash, granted)
	return name + " " + hash + " " + granted, err
}
