package couchbase

import (
	"crypto/x509"
	"fmt"
	"os"

	"github.com/couchbase/gocb/v2"

	"klatch/store"
)

// authenticator gives gocb the current password for each connection.
type authenticator struct {
	gocb.PasswordAuthenticator
	password store.Password
}

// Credentials implements gocb.Authenticator.
func (a authenticator) Credentials(gocb.AuthCredsRequest) ([]gocb.UserPassPair, error) {
	return []gocb.UserPassPair{{Username: a.Username, Password: a.password.Current()}}, nil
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
