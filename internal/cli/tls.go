package cli

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"syscall"

	"github.com/spf13/pflag"

	"klatch/internal/platform/userfile"
)

// caEnv is the environment variable that provides the default for --ca-file. The clients for applications read it too.
const caEnv = "KLATCH_CA"

// TLSFiles holds the paths of a command's TLS client files.
type TLSFiles struct{ authority, cert, key string }

// AddFlags adds the flags that set the paths.
func (f *TLSFiles) AddFlags(flags *pflag.FlagSet) {
	flags.StringVar(&f.authority, "ca-file", "",
		"PEM `file` with the CA of the node's certificate (default: $"+caEnv+", or system roots)")
	flags.StringVar(&f.cert, "cert-file", "", "PEM `file` with a client certificate to use instead of a token")
	flags.StringVar(&f.key, "key-file", "", "PEM `file` with the client certificate's key")
}

// caFile returns the path of the CA's certificate, or "" for the system's roots.
func (f *TLSFiles) caFile() string { return cmp.Or(f.authority, os.Getenv(caEnv)) }

// scheme returns the scheme for an address without one. Whoever names a CA or a certificate expects TLS.
func (f *TLSFiles) scheme() string {
	if f.caFile() != "" || f.cert != "" {
		return "https"
	}
	return "http"
}

// Config returns the TLS client configuration.
func (f *TLSFiles) Config() (*tls.Config, error) {
	if (f.cert == "") != (f.key == "") {
		return nil, Usagef("--cert-file and --key-file must be used together")
	}
	config := &tls.Config{MinVersion: tls.VersionTLS12}
	if path := f.caFile(); path != "" {
		text, err := userfile.Read(path)
		if err != nil {
			return nil, fmt.Errorf("--ca-file (%s): %w", caEnv, err)
		}
		config.RootCAs = x509.NewCertPool()
		if !config.RootCAs.AppendCertsFromPEM(text) {
			return nil, fmt.Errorf("--ca-file (%s): %s holds no certificate in PEM form", caEnv, path)
		}
	}
	if f.cert != "" {
		cert, err := userfile.Read(f.cert)
		if err != nil {
			return nil, fmt.Errorf("--cert-file: %w", err)
		}
		key, err := readSecret(f.key)
		if err != nil {
			return nil, fmt.Errorf("--key-file: %w", err)
		}
		pair, err := tls.X509KeyPair(cert, key)
		if err != nil {
			return nil, fmt.Errorf("--cert-file %s with --key-file %s: %w", f.cert, f.key, err)
		}
		// Always send the certificate, even if its CA is not one that the node advertises, so that the node reports why
		// it is rejected.
		config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &pair, nil }
	}
	return config, nil
}

// client returns an HTTP client that uses the TLS configuration.
func (f *TLSFiles) client() (*http.Client, error) {
	config, err := f.Config()
	if err != nil {
		return nil, err
	}
	transport := http.DefaultTransport.(*http.Transport).Clone()
	transport.TLSClientConfig = config
	transport.Protocols = new(http.Protocols)
	transport.Protocols.SetHTTP1(true) // HTTP/2 hides the reason for a rejected certificate
	return &http.Client{Transport: transport}, nil
}

// Explain adds a remedy to TLS errors and returns other errors unchanged.
func (f *TLSFiles) Explain(base string, err error) error {
	var unknown x509.UnknownAuthorityError
	var name x509.HostnameError
	var invalid x509.CertificateInvalidError
	var remote *net.OpError
	switch {
	case errors.Is(err, http.ErrSchemeMismatch):
		return fmt.Errorf("the node at %s does not use TLS: use http:// in --admin", base)
	case errors.As(err, &unknown):
		return fmt.Errorf("the certificate of %s is signed by an unknown authority: "+
			"pass its certificate with --ca-file or %s", base, caEnv)
	case errors.As(err, &name):
		return fmt.Errorf("%s has a certificate for other names: %w; use one of these in --admin", base, name)
	case errors.As(err, &invalid):
		return fmt.Errorf("the certificate of %s is not valid: %w", base, invalid)
	case errors.As(err, &remote) && remote.Op == "remote error", f.cert != "" && closedByNode(err):
		return fmt.Errorf("%s refuses the certificate of --cert-file (%w): use one of the authority in the node's "+
			"tls.client-ca", base, err)
	default:
		return err
	}
}

// closedByNode reports whether the node closed the connection. In TLS 1.3, the client starts sending before the server
// has verified its certificate (RFC 8446, section 4.4.2), so it may see a closed connection instead of the alert.
func closedByNode(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
}

// plainToTLS is part of a Go server's response to a plaintext request on a TLS port.
const plainToTLS = "HTTP request to an HTTPS server"
