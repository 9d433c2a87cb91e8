package cbnode

import (
	"cmp"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"net"
	"time"
)

// Privileges say what a user may do. A user without any cannot select the bucket.
type Privileges int

const (
	// Read allows reading documents and the bucket's settings.
	Read Privileges = 1 << iota
	// Write allows storing and deleting documents.
	Write
	// Scan allows range scans.
	Scan
	// Manage allows the rest of the REST API.
	Manage
	// OtherCollection stands for a role on some other collection. It allows only selecting the bucket.
	OtherCollection
)

const administrator = "Administrator"

// seesCollections reports whether the servers admit to the user that the collections exist.
func (p Privileges) seesCollections() bool { return p&(Read|Write|Scan) != 0 }

func (c *Cluster) privilegesOf(user string) Privileges {
	if user == administrator {
		return Read | Write | Scan | Manage
	}
	return c.options.Users[user]
}

// passwordOf returns the user's password, or a random one if the user is unknown.
func (c *Cluster) passwordOf(user string) string {
	if _, known := c.options.Users[user]; known || user == administrator {
		return *cmp.Or(c.password.Load(), new("password"))
	}
	return rand.Text()
}

// SetPassword changes the password of all users. Open connections stay authenticated.
func (c *Cluster) SetPassword(password string) { c.password.Store(&password) }

// ExposedPasswords returns how often a client has sent its password without TLS, to any port.
func (c *Cluster) ExposedPasswords() uint64 { return c.exposed.Load() }

// notePassword records that a request contains a password.
func (c *Cluster) notePassword() {
	if c.tls == nil {
		c.exposed.Add(1)
	}
}

// CertificatePEM returns the certificate that clients must trust. It requires Options.TLS.
func (c *Cluster) CertificatePEM() []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.tls.Certificates[0].Certificate[0]})
}

// selfSigned returns a server configuration with a new certificate for the loopback address.
func selfSigned(clientCAs *x509.CertPool) (*tls.Config, error) {
	public, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{NotAfter: time.Now().AddDate(1, 0, 0), IPAddresses: []net.IP{net.ParseIP(loopback)}}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	if err != nil {
		return nil, err
	}
	config := &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: private}}}
	if clientCAs != nil {
		config.ClientCAs = clientCAs
		config.ClientAuth = tls.RequireAndVerifyClientCert
	}
	return config, nil
}

// certifiedUser returns the user that a client's certificate names, or "". state is nil without TLS.
func certifiedUser(state *tls.ConnectionState) string {
	if state == nil || len(state.PeerCertificates) == 0 {
		return ""
	}
	return state.PeerCertificates[0].Subject.CommonName
}

// handshake logs a client in by its certificate, if it has one. It returns false if the server hangs up, as it does
// on an unknown user.
func (c *connection) handshake() bool {
	socket, secure := c.socket.(*tls.Conn)
	if !secure {
		return true
	}
	if socket.HandshakeContext(c.ctx) != nil {
		return false
	}
	c.user = certifiedUser(new(socket.ConnectionState()))
	c.certified = c.user != ""
	_, known := c.cluster.options.Users[c.user]
	return known || !c.certified
}
