package couchbase

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/couchbase/gocb/v2"

	"klatch/internal/platform/userfile"
)

// authenticator gives gocb the current password or client certificate for each connection. It withholds a password
// that gocb would send in clear.
type authenticator struct {
	gocb.PasswordAuthenticator
	opts Options
	// denied is set when gocb has been denied the password. That happens if no server has the bucket, as in a restart:
	// gocb then polls the REST API for the cluster map, and no longer the data service. Such a client must be replaced.
	denied *atomic.Bool
}

// Credentials implements gocb.Authenticator.
func (a authenticator) Credentials(request gocb.AuthCredsRequest) ([]gocb.UserPassPair, error) {
	if !a.opts.TLS && request.Service != gocb.ServiceTypeKeyValue {
		a.denied.Store(true)
		return nil, errors.New("HTTP without TLS would reveal the password")
	}
	return []gocb.UserPassPair{{Username: a.opts.User, Password: a.opts.Password.Current()}}, nil
}

// Certificate implements gocb.Authenticator.
func (a authenticator) Certificate(gocb.AuthCertRequest) (*tls.Certificate, error) {
	return a.opts.readCertificate()
}

// DefaultSaslMechanisms implements gocb.Authenticator. It returns the mechanism that direct connections use.
func (a authenticator) DefaultSaslMechanisms(bool) []gocb.SaslMechanism {
	if a.opts.TLS {
		return []gocb.SaslMechanism{gocb.PlainSaslMechanism}
	}
	return []gocb.SaslMechanism{gocb.ScramSha512SaslMechanism}
}

// readTLSConfig returns the configuration for a direct connection, or nil without TLS. It reads the files each time,
// because they may have been renewed.
func (o Options) readTLSConfig() (*tls.Config, error) {
	if !o.TLS {
		return nil, nil
	}
	roots, rootsErr := o.readRoots()
	certificate, certificateErr := o.readCertificate()
	if err := cmp.Or(rootsErr, certificateErr); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrMisconfigured, err)
	}
	// Config.Certificates would withhold a certificate from a CA that the server does not list, and so hide the cause.
	present := func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return certificate, nil }
	return &tls.Config{RootCAs: roots, GetClientCertificate: present}, nil
}

// readCertificate returns the client certificate, which is empty without a CertFile.
func (o Options) readCertificate() (*tls.Certificate, error) {
	if o.CertFile == "" {
		return &tls.Certificate{}, nil
	}
	certificate, err := userfile.ReadKeyPair(o.CertFile, o.KeyFile)
	if err != nil {
		return nil, fmt.Errorf("cert-file and key-file: %w", err)
	}
	return &certificate, nil
}

// readRoots returns the CAs in CAFile. Without one, it returns those of the system and of Capella.
func (o Options) readRoots() (*x509.CertPool, error) {
	if o.CAFile == "" {
		roots, err := x509.SystemCertPool()
		if err != nil {
			return nil, fmt.Errorf("read the system's CAs: %w: set ca-file in the URL", err)
		}
		roots.AppendCertsFromPEM([]byte(cmp.Or(o.CapellaCA, capellaCA)))
		return roots, nil
	}
	pem, err := userfile.Read(o.CAFile)
	if err != nil {
		return nil, fmt.Errorf("ca-file: %w", err)
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(pem) {
		return nil, fmt.Errorf("ca-file: %s holds no PEM certificate", o.CAFile)
	}
	return roots, nil
}

// rootsForGocb is like readRoots, but trusts no CA after an error, which the probes report. It never returns nil, with
// which gocb would trust every server.
func (o Options) rootsForGocb() *x509.CertPool {
	if roots, _ := o.readRoots(); roots != nil {
		return roots
	}
	return x509.NewCertPool()
}
