package secret

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"math/big"
	"time"
)

// ServerName is the only name in every node's certificate. Certificates do not identify individual nodes.
const ServerName = "klatch"

// A certificate is valid until its secret is removed, so it must never expire. validUntil is the latest date that X.509
// allows.
var (
	validFrom  = time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)
	validUntil = time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC)
)

// TLS returns the mutual TLS 1.3 configuration for peer connections, usable by both servers and clients. It presents a
// certificate derived from the first secret and trusts those derived from any of them. The result does not follow
// rotations. To pick up new secrets, build a configuration per connection, for example in GetConfigForClient.
func TLS(secrets []Secret) (*tls.Config, error) {
	authorities := x509.NewCertPool()
	for _, s := range secrets {
		authority, _, err := s.authority()
		if err != nil {
			return nil, err
		}
		authorities.AddCert(authority)
	}
	certificate, err := secrets[0].issue()
	if err != nil {
		return nil, err
	}
	return &tls.Config{
		MinVersion:   tls.VersionTLS13,
		Certificates: []tls.Certificate{certificate},
		ServerName:   ServerName,
		RootCAs:      authorities,
		ClientCAs:    authorities,
		ClientAuth:   tls.RequireAndVerifyClientCert,
	}, nil
}

// authority returns the CA derived from the secret. Its key is the same on every node.
func (s Secret) authority() (*x509.Certificate, ed25519.PrivateKey, error) {
	key := ed25519.NewKeyFromSeed(s.derive("certificate authority", ed25519.SeedSize))
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "klatch cluster " + s.Fingerprint()},
		NotBefore: validFrom, NotAfter: validUntil,
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return nil, nil, fmt.Errorf("make the cluster's certificate authority: %w", err)
	}
	certificate, err := x509.ParseCertificate(der)
	return certificate, key, err
}

// issue creates a certificate for this node. Its private key exists only in memory.
func (s Secret) issue() (tls.Certificate, error) {
	authority, authorityKey, err := s.authority()
	if err != nil {
		return tls.Certificate{}, err
	}
	public, key, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return tls.Certificate{}, err
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(2), Subject: pkix.Name{CommonName: ServerName}, DNSNames: []string{ServerName},
		NotBefore: validFrom, NotAfter: validUntil, KeyUsage: x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	der, err := x509.CreateCertificate(rand.Reader, template, authority, public, authorityKey)
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("make this node's certificate: %w", err)
	}
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, nil
}

// PEM returns the material of [TLS] in PEM encoding, for libraries that accept only files: a new node certificate
// issued from the first secret, its private key, and the CAs of all secrets.
func PEM(secrets []Secret) (certificate, key, authorities []byte, err error) {
	for _, s := range secrets {
		authority, _, err := s.authority()
		if err != nil {
			return nil, nil, nil, err
		}
		authorities = append(authorities, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: authority.Raw})...)
	}
	issued, err := secrets[0].issue()
	if err != nil {
		return nil, nil, nil, err
	}
	private, err := x509.MarshalPKCS8PrivateKey(issued.PrivateKey)
	if err != nil {
		return nil, nil, nil, err
	}
	certificate = pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: issued.Certificate[0]})
	return certificate, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private}), authorities, nil
}
