// Package pki keeps a private certificate authority (CA) in files, and issues the certificates of the nodes' listeners.
//
// Every operation is idempotent, can be repeated after a crash, and never replaces a private key.
package pki

import (
	"crypto/ecdsa"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"io"
	"path/filepath"
	"time"

	"klatch/internal/platform/userfile"
)

const (
	day          = 24 * time.Hour
	caLifetime   = 3650 * day
	nodeLifetime = 365 * day
	renewBefore  = 90 * day
	backdate     = time.Hour // for hosts whose clock is behind

	caName = "ca"
)

// Options describes a CA and the certificates that it should have issued.
type Options struct {
	CADir    string    // holds ca.key and ca.pem
	CertsDir string    // holds a copy of ca.pem, and NAME.key and NAME.pem for each subject
	Subjects []Subject // certificates of other subjects are left alone
	Now      time.Time
	Report   io.Writer // gets a line for each certificate
}

// Provision creates what is missing of the CA and the certificates. It reissues a certificate, with the same key, if
// its names have changed or it expires within 90 days. It fails rather than replace a certificate of another CA.
func Provision(opts Options) error {
	ca, err := openAuthority(opts)
	if err != nil {
		return err
	}
	for _, subject := range opts.Subjects {
		if err := ca.issue(subject); err != nil {
			return err
		}
	}
	return nil
}

// authority is a CA that is ready to sign.
type authority struct {
	Options
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
}

// openAuthority loads or creates the CA, and copies its certificate to opts.CertsDir.
func openAuthority(opts Options) (*authority, error) {
	ca, err := readPair(opts.CADir, caName)
	if err != nil {
		return nil, err
	}
	if ca.cert != nil && !ca.hasKeyOf(ca.cert) {
		return nil, fmt.Errorf("the key of %s is not in %s: restore that file", ca.certPath, ca.keyPath)
	}
	// A mistyped directory must not start a second CA, whose certificates no client trusts.
	copyPath := filepath.Join(opts.CertsDir, caName+".pem")
	copied, err := readPEM(copyPath, userfile.Read, x509.ParseCertificate)
	if err != nil {
		return nil, err
	}
	if copied != nil && !ca.hasKeyOf(copied) {
		return nil, fmt.Errorf("%s belongs to a CA whose key is not in %s: "+
			"use that CA's directory, or an empty directory for the certificates of a new CA", copyPath, opts.CADir)
	}
	if ca.cert == nil {
		if err := selfSign(ca, opts.Now); err != nil {
			return nil, err
		}
		fmt.Fprintf(opts.Report, "Created the CA %s, valid until %s\n", ca.certPath, expiry(ca.cert))
	}
	if !ca.cert.Equal(copied) {
		if err := writeCertificate(copyPath, ca.cert); err != nil {
			return nil, err
		}
	}
	return &authority{Options: opts, cert: ca.cert, key: ca.key}, nil
}

// selfSign creates the certificate of a CA. Its name derives from the key, so that two CAs can be trusted side by side,
// and a new certificate for the same key verifies all that the old one did.
func selfSign(ca *pair, now time.Time) error {
	if err := ca.ensureKey(); err != nil {
		return err
	}
	public, err := ca.key.PublicKey.Bytes()
	if err != nil {
		return err
	}
	// crypto/x509 adds the serial numbers, and the key identifiers that strict verifiers require (RFC 5280, 4.2.1).
	template := &x509.Certificate{
		Subject:               pkix.Name{CommonName: fmt.Sprintf("klatch CA %.4x", sha256.Sum256(public))},
		NotBefore:             now.Add(-backdate),
		NotAfter:              now.Add(caLifetime),
		KeyUsage:              x509.KeyUsageCertSign,
		BasicConstraintsValid: true,
		IsCA:                  true,
		MaxPathLenZero:        true,
	}
	return ca.certify(template, template, ca.key)
}

// issue ensures that subject has a key and a current certificate.
func (a *authority) issue(subject Subject) error {
	node, err := readPair(a.CertsDir, subject.Name)
	if err != nil {
		return err
	}
	if node.cert != nil && node.cert.CheckSignatureFrom(a.cert) != nil {
		return fmt.Errorf("%s was issued by another CA: move it and its key away to get new ones", node.certPath)
	}
	verb := "Kept"
	if !a.isCurrent(node, subject) {
		verb = "Issued"
		if err := a.sign(node, subject); err != nil {
			return err
		}
	}
	fmt.Fprintf(a.Report, "%s %s for %s, valid until %s\n", verb, node.certPath, subject, expiry(node.cert))
	return nil
}

func (a *authority) isCurrent(node *pair, subject Subject) bool {
	return node.cert != nil && node.hasKeyOf(node.cert) && subject.matches(node.cert) &&
		node.cert.NotBefore.Before(a.Now) && node.cert.NotAfter.After(a.Now.Add(renewBefore))
}

func (a *authority) sign(node *pair, subject Subject) error {
	// Only a node's own certificate is monitored, so it must be the first of its chain to expire.
	end := a.Now.Add(nodeLifetime)
	if end.After(a.cert.NotAfter) {
		return fmt.Errorf("the CA is valid only until %s: delete %s, repeat the command, and give the new %s.pem "+
			"to all clients", expiry(a.cert), filepath.Join(a.CADir, caName+".pem"), caName)
	}
	if err := node.ensureKey(); err != nil {
		return err
	}
	return node.certify(&x509.Certificate{
		Subject:               pkix.Name{CommonName: subject.Name},
		DNSNames:              subject.hosts,
		IPAddresses:           subject.ips,
		NotBefore:             a.Now.Add(-backdate),
		NotAfter:              end,
		KeyUsage:              x509.KeyUsageDigitalSignature,
		ExtKeyUsage:           []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
		BasicConstraintsValid: true,
	}, a.cert, a.key)
}

func expiry(cert *x509.Certificate) string { return cert.NotAfter.Format(time.DateOnly) }
