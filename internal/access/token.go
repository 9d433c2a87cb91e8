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

	"klatch/internal/setting"
)

// Token is an API credential. Only the hash of its secret is stored.
type Token struct {
	Name   string
	hash   [sha256.Size]byte
	grants []grant
}

// Allows reports whether t grants scope for tenant. An empty tenant requires a grant for all tenants.
func (t *Token) Allows(scope Scope, tenant string) bool {
	for _, g := range t.grants {
		if g.scope >= scope && (g.tenant == "" || g.tenant == tenant) {
			return true
		}
	}
	return false
}

// FirstTenant returns the first tenant for which t explicitly grants at least scope, or "".
func (t *Token) FirstTenant(scope Scope) string {
	for _, g := range t.grants {
		if g.scope >= scope && g.tenant != "" {
			return g.tenant
		}
	}
	return ""
}

// Tenant returns the single tenant that t is restricted to, or "" if it covers several or all tenants.
func (t *Token) Tenant() string {
	for _, g := range t.grants {
		if g.tenant != t.grants[0].tenant {
			return ""
		}
	}
	return t.grants[0].tenant
}

// Tokens is the set of tokens a node accepts.
type Tokens []Token

// withSecret returns the token with the given secret, or nil. It runs in constant time to prevent timing attacks.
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

// maxTokens bounds the per-request cost of withSecret, which scans every token.
const maxTokens = 1000

// tokenName matches valid token names, which must work both as a token file field and as a certificate common name.
var tokenName = regexp.MustCompile(`^[A-Za-z0-9._@-]{1,64}$`)

// ParseTokens parses a token file. Each line is "NAME HASH SCOPE,…", a comment, or blank. HASH is the hex-encoded
// SHA-256 of the secret, or "-" for certificate authentication. A file without tokens is valid.
func ParseTokens(text []byte) (Tokens, error) {
	var all Tokens
	number := 0
	for line := range strings.Lines(string(text)) {
		number++
		line = strings.TrimSpace(line)
		if line == "" || strings.HasPrefix(line, "#") {
			continue
		}
		fields := setting.Split(line)
		if len(fields) < 3 {
			return nil, fmt.Errorf("line %d: use NAME HASH SCOPE,… as klatch token new prints it", number)
		}
		token, err := parseToken(fields[0], fields[1], strings.Join(fields[2:], ","))
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", number, err) // omit the line, which may contain a secret
		}
		if all.named(token.Name) != nil {
			return nil, fmt.Errorf("line %d: there is another %s in the file: give each token its own name",
				number, token.Name)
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
		_, _ = rand.Read(token.hash[:]) // a random hash matches no secret; Read never fails
	} else if sum, err := hex.DecodeString(hash); err != nil || len(sum) != len(token.hash) {
		return Token{}, fmt.Errorf(
			"the hash of %s is not 64 hexadecimal digits: klatch token new makes a token with its line", name)
	} else {
		copy(token.hash[:], sum)
	}
	for text := range strings.SplitSeq(scopes, ",") {
		g, err := parseGrant(text)
		if err != nil {
			return Token{}, err
		}
		token.grants = append(token.grants, g)
	}
	return token, nil
}

// NewToken generates a token and returns its secret and its token file line. The secret is not stored.
func NewToken(name string, scopes ...string) (secret, line string, err error) {
	random := make([]byte, 32)
	_, _ = rand.Read(random) // never fails
	secret = base64.RawURLEncoding.EncodeToString(random)
	line, err = TokenLine(name, secret, scopes...)
	return secret, line, err
}

// TokenLine returns the token file line for the given secret.
func TokenLine(name, secret string, scopes ...string) (string, error) {
	hash := fmt.Sprintf("%x", sha256.Sum256([]byte(secret)))
	granted := strings.Join(scopes, ",")
	_, err := parseToken(name, hash, granted)
	return name + " " + hash + " " + granted, err
}
