package server

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"sync/atomic"
	"time"

	"klatch/internal/access"
	"klatch/internal/config"
	"klatch/internal/node"
	"klatch/internal/platform/userfile"
	"klatch/internal/secret"
)

// transport holds the listeners' TLS configurations and swaps them when the files change, so that handshakes never read
// from disk.
type transport struct {
	current atomic.Pointer[transportFiles]
	isAPI   func(listener string) bool
}

// transportFiles holds the TLS configurations built from one snapshot of the files.
type transportFiles struct {
	sites   *tls.Config          // for the listeners that serve browsers
	callers *tls.Config          // for the API, which accepts client certificates
	expiry  map[string]time.Time // certificate expiry by file path
}

// watch loads the certificate and key files, and reloads them whenever they change. It passes the client CAs to guard.
func (t *transport) watch(c *config.Config, files *node.Reloader, guard *access.Guard) error {
	if len(c.TLSCert) == 0 {
		return nil
	}
	t.isAPI = c.IsAPI
	var all []node.File
	for i := range c.TLSCert {
		all = append(all,
			node.File{Path: c.TLSCert[i], Read: userfile.Read}, node.File{Path: c.TLSKey[i], Read: secret.ReadFile})
	}
	if c.TLSClientCA != "" {
		all = append(all, node.File{Path: c.TLSClientCA, Read: userfile.Read})
	}
	return files.Add(c, "tls.cert", func(texts [][]byte) error {
		read, err := readTransport(c, texts)
		if err != nil {
			return err
		}
		if c.TLSClientCA != "" {
			bundle := texts[len(texts)-1]
			authorities := parseCertificates(bundle)
			// As with the last token, an operator removes the last CA of a running node by emptying the file.
			emptied := t.current.Load() != nil && len(bytes.TrimSpace(bundle)) == 0
			if len(authorities) == 0 && !emptied {
				return fmt.Errorf("%s holds no certificate in PEM form", c.TLSClientCA)
			}
			read.acceptClientsOf(authorities)
			guard.SetClientCAs(authorities)
		}
		t.current.Store(read)
		return nil
	}, all...)
}

// readTransport builds the TLS configurations from the file contents. texts begins with alternating certificates and
// keys.
func readTransport(c *config.Config, texts [][]byte) (*transportFiles, error) {
	// crypto/tls picks the first certificate that matches the SNI name, falling back to the first in the list.
	sites := &tls.Config{MinVersion: tls.VersionTLS12, NextProtos: []string{"h2", "http/1.1"}}
	read := &transportFiles{sites: sites, expiry: map[string]time.Time{}}
	for i, path := range c.TLSCert {
		pair, err := tls.X509KeyPair(texts[2*i], texts[2*i+1])
		if err != nil {
			return nil, fmt.Errorf("%s with the key %s: %w", path, c.TLSKey[i], err)
		}
		sites.Certificates = append(sites.Certificates, pair)
		read.expiry[path] = pair.Leaf.NotAfter
	}
	read.callers = sites.Clone()
	return read, nil
}

// acceptClientsOf makes the API accept the client certificates that the authorities have issued.
func (f *transportFiles) acceptClientsOf(authorities []*x509.Certificate) {
	f.callers.ClientAuth = tls.VerifyClientCertIfGiven
	f.callers.ClientCAs = x509.NewCertPool()
	for _, authority := range authorities {
		f.callers.ClientCAs.AddCert(authority)
	}
}

// parseCertificates returns the certificates in a PEM bundle. Like [x509.CertPool.AppendCertsFromPEM], whose result
// cannot be listed, it skips everything else.
func parseCertificates(bundle []byte) (certificates []*x509.Certificate) {
	for block, rest := pem.Decode(bundle); block != nil; block, rest = pem.Decode(rest) {
		if block.Type != "CERTIFICATE" || len(block.Headers) > 0 {
			continue
		}
		if certificate, err := x509.ParseCertificate(block.Bytes); err == nil {
			certificates = append(certificates, certificate)
		}
	}
	return certificates
}

// config returns the TLS configuration of a listener, or nil if the node has no certificates. The keys of
// the session tickets belong to this configuration, so clients can resume their sessions after a reload.
func (t *transport) config(key string) *tls.Config {
	if t.current.Load() == nil {
		return nil
	}
	return &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
		if t.isAPI(key) {
			return t.current.Load().callers, nil
		}
		return t.current.Load().sites, nil
	}}
}

// expiry returns each certificate's expiry time, keyed by file path.
func (t *transport) expiry() map[string]time.Time {
	if files := t.current.Load(); files != nil {
		return files.expiry
	}
	return nil
}
