package main

import (
	"os"
	"strings"
	"testing"
)

func TestInitIssuesCertificatesThatCommandsAccept(t *testing.T) {
	t.Chdir(t.TempDir())
	if _, err := run(t, "init", "--ca-dir", "ca", "--certs-dir", "certs", "--cert", "web1"); err != nil {
		t.Fatal(err)
	}
	port := startNode(t, "--tls.cert", "certs/web1.pem", "--tls.key", "certs/web1.key")
	t.Setenv("KLATCH_CA", "certs/ca.pem")
	if _, err := run(t, "status", "--admin", "127.0.0.1:"+port); err != nil {
		t.Errorf("status = %v, want it to use TLS and trust the CA", err)
	}
}

func TestInitRejectsInvalidCertificateFlags(t *testing.T) {
	t.Chdir(t.TempDir())
	for args, want := range map[string]string{
		"--cert a":                             "together",
		"--ca-dir ca --certs-dir c data":       "together",
		"--ca-dir c --certs-dir ./c/ --cert a": "outside ./c/",

		"--ca-dir s/ca --certs-dir c --cert a --secrets-dir s": "outside s",
		"--ca-dir data/ca --certs-dir c --cert a data":         "outside data",
		"--ca-dir ca --certs-dir c --cert a --cert b:7070":     `"b:7070" is neither`,
		"--ca-dir ca --certs-dir c --cert a,b --cert a,c":      "its own name",
	} {
		if _, err := run(t, strings.Fields("init "+args)...); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("init %s = %v, want an error with %q", args, err, want)
		}
		if files, _ := os.ReadDir("."); len(files) > 0 {
			t.Fatalf("init %s wrote %v, want nothing", args, files)
		}
	}
}
