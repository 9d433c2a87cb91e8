package access

import (
	"bytes"
	"crypto/x509"
	"errors"
	"hash/maphash"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"klatch/internal/listener/preauth"
)

// Reason is why an API request was rejected.
type Reason string

// Rejection reasons.
const (
	NoToken      Reason = "no token"
	UnknownToken Reason = "unknown token"
	UnknownName  Reason = "unknown certificate"
	RemovedCA    Reason = "removed CA"
	OtherScope   Reason = "scope"
)

// Guard authenticates API callers by token or client certificate. It is safe for concurrent use.
type Guard struct {
	tokens    atomic.Pointer[Tokens]              // nil disables authentication
	clientCAs atomic.Pointer[[]*x509.Certificate] // nil leaves certificates to the listener alone
	refusals
}

// NewGuard returns a Guard that allows everything until SetTokens is called.
func NewGuard(logger *zap.Logger) *Guard {
	logger = logger.WithOptions(zap.WrapCore(func(core zapcore.Core) zapcore.Core {
		return zapcore.NewSamplerWithOptions(core, time.Minute, maxLogged, 0)
	}))
	return &Guard{refusals: refusals{seed: maphash.MakeSeed(), logger: logger, reasons: map[Reason]uint64{}}}
}

// SetTokens replaces all tokens. The first call requires at least one, so that an empty token file cannot lock out
// every caller. Later calls accept none, so that an operator can revoke the last token.
func (g *Guard) SetTokens(tokens Tokens) error {
	if len(tokens) == 0 && g.tokens.Load() == nil {
		return errors.New("there is no token in it; make one with: klatch token new NAME --scope admin")
	}
	g.tokens.Store(&tokens)
	return nil
}

// SetClientCAs replaces the CAs of client certificates. A listener verifies a certificate only in the handshake, and a
// connection can outlast its CA by months, so Identify checks on each call that the CA is still among these.
func (g *Guard) SetClientCAs(authorities []*x509.Certificate) { g.clientCAs.Store(&authorities) }

// trusts reports whether a verified chain includes a current client CA. A CA is its name and key (RFC 5280, 6.1.1), so
// renewing its certificate disturbs no connection.
func (g *Guard) trusts(chain []*x509.Certificate) bool {
	authorities := g.clientCAs.Load()
	if authorities == nil {
		return true
	}
	for _, authority := range *authorities {
		for _, certificate := range chain {
			if bytes.Equal(certificate.RawSubject, authority.RawSubject) &&
				bytes.Equal(certificate.RawSubjectPublicKeyInfo, authority.RawSubjectPublicKeyInfo) {
				return true
			}
		}
	}
	return false
}

// everything is the admin token given to every caller while authentication is disabled.
var everything = &Token{grants: []grant{{scope: Admin}}}

// Open reports whether authentication is disabled.
func (g *Guard) Open() bool { return g.tokens.Load() == nil }

// Identify returns the caller's token, or the reason authentication failed. Without an Authorization header it uses the
// common name of the client certificate, which the listener has already verified. Success exempts the connection from
// the listener's limit on unauthenticated connections.
func (g *Guard) Identify(r *http.Request) (*Token, Reason) {
	token, reason := g.identify(r)
	if token != nil {
		preauth.Authenticated(r)
	}
	return token, reason
}

func (g *Guard) identify(r *http.Request) (*Token, Reason) {
	known := g.tokens.Load()
	if known == nil {
		return everything, ""
	}
	header := r.Header.Get("Authorization")
	switch {
	case header != "":
	case r.TLS == nil || len(r.TLS.VerifiedChains) == 0:
		return nil, NoToken
	case !slices.ContainsFunc(r.TLS.VerifiedChains, g.trusts):
		return nil, RemovedCA
	default:
		if token := known.named(r.TLS.VerifiedChains[0][0].Subject.CommonName); token != nil {
			return token, ""
		}
		return nil, UnknownName
	}
	scheme, secret, _ := strings.Cut(header, " ")
	if token := known.withSecret(secret); token != nil && strings.EqualFold(scheme, "Bearer") {
		return token, ""
	}
	return nil, UnknownToken
}

// Login authenticates a client that sends the token's name and secret as user and password. It returns nil if
// no token matches. Clients that send only a password use the name "default", which matches any token.
func (g *Guard) Login(name, password string) *Token {
	known := g.tokens.Load()
	if known == nil {
		return everything
	}
	if token := known.withSecret(password); token != nil && (name == token.Name || name == "default") {
		return token
	}
	return nil
}

// Renew returns the current version of t from the token file. It returns nil if t is nil, has been deleted, or has a
// new secret.
func (g *Guard) Renew(t *Token) *Token {
	known := g.tokens.Load()
	if t == nil || known == nil {
		return t
	}
	if now := known.named(t.Name); now != nil && now.hash == t.hash {
		return now
	}
	return nil
}
