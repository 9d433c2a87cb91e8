package couchbase

import (
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"sync/atomic"

	"github.com/couchbase/gocb/v2"
)

// authenticator gives gocb the current password for each connection, unless gocb would send it in clear.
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

// DefaultSaslMechanisms implements gocb.Authenticator. It returns the mechanism that direct connections use.
func (a authenticator) DefaultSaslMechanisms(bool) []gocb.SaslMechanism {
	if a.opts.TLS {
		return []gocb.SaslMechanism{gocb.PlainSaslMechanism}
	}
	return []gocb.SaslMechanism{gocb.ScramSha512SaslMechanism}
}

// readRoots returns the CAs in CAFile, or nil if there is none.
func (o Options) readRoots() (*x509.CertPool, error) {
	if o.CAFile == "" {
		return nil, nil
	}
	pem, err := os.ReadFile(o.CAFile)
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
