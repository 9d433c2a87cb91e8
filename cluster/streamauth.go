package cluster

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"time"

	"klatch/internal/clock"
)

// lookupPause precedes each call of Services.PeerKey. It limits the store reads that an attacker with a gossip key can
// cause by announcing fake members.
const lookupPause = 20 * time.Millisecond

var errOtherPublicKey = errors.New("the peer does not have the published key")

// PublicKey returns the key that authenticates this incarnation's streams. Peers get it from [Services.PeerKey].
// The private key never leaves this process's memory.
func (c *Cluster) PublicKey() ed25519.PublicKey {
	return c.peerStreams.certificate.PrivateKey.(ed25519.PrivateKey).Public().(ed25519.PublicKey)
}

// newCertificate generates a key pair. The certificate only carries the public key, so it has no name and no validity.
func newCertificate() (tls.Certificate, error) {
	public, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("generate the key of the streams: %w", err)
	}
	var template x509.Certificate
	der, err := x509.CreateCertificate(rand.Reader, &template, &template, public, private)
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("create the certificate of the streams: %w", err)
	}
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: private}, nil
}

// pinnedKey is a member's public key. It is kept while the member is alive, so streams reconnect without the store.
type pinnedKey struct {
	known  chan struct{} // closed once public is set
	public ed25519.PublicKey
}

func (k *pinnedKey) isKnown() bool {
	select {
	case <-k.known:
		return true
	default:
		return false
	}
}

// lookUp makes one attempt to obtain p's key, unless it is known, and reports whether it is known now.
func (s *peerStreams) lookUp(p streamPeer) bool {
	if p.key.isKnown() {
		return true
	}
	select {
	case s.lookingUp <- struct{}{}:
		defer func() { <-s.lookingUp }()
	case <-p.ctx.Done():
		return false
	}
	// Check again: after peerStreams.restart, the previous goroutine for p may have just obtained the key.
	if clock.Sleep(p.ctx, lookupPause) == nil && !p.key.isKnown() {
		if public, err := s.peerKey(p.ctx, p.sender); err == nil {
			p.key.public = public
			close(p.key.known)
		}
	}
	return p.key.isKnown()
}

// handshake authenticates both ends of conn, and leaves it without a deadline. end is [tls.Client] or [tls.Server]. In
// TLS 1.3 the client finishes before the server checks its certificate, so a client may still be rejected after
// handshake has succeeded.
func (s *peerStreams) handshake(
	conn net.Conn, end func(net.Conn, *tls.Config) *tls.Conn, peer ed25519.PublicKey,
) (*streamConn, error) {
	secured := end(conn, &tls.Config{
		MinVersion:   tls.VersionTLS13,
		Certificates: []tls.Certificate{s.certificate},
		// The pinned key replaces the verification of a chain. TLS still proves that the peer has the private key.
		InsecureSkipVerify: true,
		ClientAuth:         tls.RequireAnyClientCert,
		VerifyConnection: func(state tls.ConnectionState) error {
			if len(state.PeerCertificates) == 0 || !peer.Equal(state.PeerCertificates[0].PublicKey) {
				return errOtherPublicKey
			}
			return nil
		},
		// A node keeps its key when it moves to another store, so the key does not prove that both ends share one. The
		// ALPN protocol name therefore depends on the store ID, and the handshake fails if the names differ.
		NextProtos:                  []string{fmt.Sprintf("klatch/%x", sha256.Sum256([]byte(s.storeID())))},
		SessionTicketsDisabled:      true,
		DynamicRecordSizingDisabled: true,
	})
	if err := conn.SetDeadline(time.Now().Add(streamTimeout)); err != nil {
		return nil, err
	}
	if err := secured.Handshake(); err != nil {
		return nil, err
	}
	return &streamConn{conn: secured}, conn.SetDeadline(time.Time{})
}
