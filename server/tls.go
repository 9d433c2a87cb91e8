package server

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"sync/atomic"
	"time"

	"klatch/internal/config"
	"klatch/internal/node"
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

// watch loads the certificate and key files, and reloads them whenever they change.
func (t *transport) watch(c *config.Config, files *node.Reloader) error {
	if len(c.TLSCert) == 0 {
		return nil
	}
	t.isAPI = c.IsAPI
	var all []node.File
	for i := range c.TLSCert {
		all = append(all,
			node.File{Path: c.TLSCert[i], Read: os.ReadFile}, node.File{Path: c.TLSKey[i], Read: secret.ReadFile})
	}
	if c.TLSClientCA != "" {
		all = append(all, node.File{Path: c.TLSClientCA, Read: os.ReadFile})
	}
	return files.Add(c, "tls.cert", func(texts [][]byte) error {
		read, err := readTransport(c, texts)
		if err == nil {
			t.current.Store(read)
		}
		return err
	}, all...)
}

// readTransport builds the TLS configurations from the file contents. texts holds alternating certificates and keys,
// followed by the client CA bundle if --tls.client-ca is set.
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
	if c.TLSClientCA != "" {
		read.callers.ClientCAs = x509.NewCertPool()
		read.callers.ClientAuth = tls.VerifyClientCertIfGiven
		if !read.callers.ClientCAs.AppendCertsFromPEM(texts[len(texts)-1]) {
			return nil, fmt.Errorf("%s holds no certificate in PEM form", c.TLSClientCA)
		}
	}
	return read, nil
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
