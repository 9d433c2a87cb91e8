package pki

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"klatch/internal/platform/atomicfile"
	"klatch/internal/platform/userfile"
	"klatch/internal/secret"
)

// pair is a certificate and a private key, each in its file. Either is nil while its file does not exist.
type pair struct {
	certPath, keyPath string
	cert              *x509.Certificate
	key               *ecdsa.PrivateKey
}

// readPair reads NAME.pem and NAME.key in dir.
func readPair(dir, name string) (*pair, error) {
	p := &pair{certPath: filepath.Join(dir, name+".pem"), keyPath: filepath.Join(dir, name+".key")}
	var err error
	if p.cert, err = readPEM(p.certPath, userfile.Read, x509.ParseCertificate); err != nil {
		return nil, err
	}
	if p.key, err = readPEM(p.keyPath, secret.ReadFile, parseKey); err != nil {
		return nil, err
	}
	return p, nil
}

func (p *pair) hasKeyOf(cert *x509.Certificate) bool {
	return p.key != nil && p.key.PublicKey.Equal(cert.PublicKey)
}

// ensureKey generates and writes the key if there is none.
func (p *pair) ensureKey() (err error) {
	if p.key != nil {
		return nil
	}
	if p.key, err = ecdsa.GenerateKey(elliptic.P256(), rand.Reader); err != nil {
		return err
	}
	der, err := x509.MarshalPKCS8PrivateKey(p.key)
	if err != nil {
		return err
	}
	if err := atomicfile.MkdirAll(filepath.Dir(p.keyPath), 0o700); err != nil {
		return err
	}
	return atomicfile.WriteNewFile(p.keyPath, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), 0o600)
}

// certify creates and writes a certificate for the pair's key.
func (p *pair) certify(template, issuer *x509.Certificate, issuerKey *ecdsa.PrivateKey) error {
	der, err := x509.CreateCertificate(rand.Reader, template, issuer, p.key.Public(), issuerKey)
	if err != nil {
		return fmt.Errorf("sign %s: %w", p.certPath, err)
	}
	if p.cert, err = x509.ParseCertificate(der); err != nil {
		return err
	}
	return writeCertificate(p.certPath, p.cert)
}

func writeCertificate(path string, cert *x509.Certificate) error {
	if err := atomicfile.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	return atomicfile.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert.Raw}), 0o644)
}

// readPEM parses the first PEM block of a file. It returns nil if the file does not exist.
func readPEM[T any](path string, read func(string) ([]byte, error), parse func([]byte) (*T, error)) (*T, error) {
	text, err := read(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	block, _ := pem.Decode(text)
	if block == nil {
		return nil, fmt.Errorf("%s is not a PEM file", path)
	}
	value, err := parse(block.Bytes)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return value, nil
}

func parseKey(der []byte) (*ecdsa.PrivateKey, error) {
	parsed, err := x509.ParsePKCS8PrivateKey(der)
	key, ok := parsed.(*ecdsa.PrivateKey)
	if err != nil || !ok {
		return nil, errors.New("not an ECDSA key in PKCS #8 form, as klatch init writes it")
	}
	return key, nil
}
