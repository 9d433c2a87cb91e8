package main

import (
	"io"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"klatch/internal/cli"
	"klatch/internal/secret/pki"
)

// certFlags holds the flags with which klatch init issues certificates.
type certFlags struct {
	caDir, certsDir string
	subjects        []string
}

func (f *certFlags) add(flags *pflag.FlagSet) {
	flags.StringArrayVar(&f.subjects, "cert", nil,
		"comma-separated host `names` and IP addresses of one certificate; repeat it for each node")
	flags.StringVar(&f.caDir, "ca-dir", "", "`directory` of the CA and its key; keep it from nodes and applications")
	flags.StringVar(&f.certsDir, "certs-dir", "", "`directory` for ca.pem and the nodes' certificates and keys")
}

func (f *certFlags) given() bool { return f.caDir != "" || f.certsDir != "" || len(f.subjects) > 0 }

// provision issues the certificates, if any are requested. It refuses to put the CA's key in one of nodeDirs, the other
// directories that nodes read.
func (f *certFlags) provision(nodeDirs []string, report io.Writer) error {
	if !f.given() {
		return nil
	}
	if f.caDir == "" || f.certsDir == "" || len(f.subjects) == 0 {
		return cli.Usagef("use --ca-dir, --certs-dir and --cert together, " +
			"such as --ca-dir ca --certs-dir certs --cert web1 --cert web2")
	}
	for _, dir := range append([]string{f.certsDir}, nodeDirs...) {
		if dir != "" && isWithin(f.caDir, dir) {
			return cli.Usagef("--ca-dir %s would give the CA's key to the nodes: use a directory outside %s",
				f.caDir, dir)
		}
	}
	opts := pki.Options{CADir: f.caDir, CertsDir: f.certsDir, Now: time.Now(), Report: report}
	for _, list := range f.subjects {
		subject, err := pki.ParseSubject(list)
		if err != nil {
			return cli.Usagef("--cert %s: %w", list, err)
		}
		sharesFiles := func(other pki.Subject) bool { return strings.EqualFold(other.Name, subject.Name) }
		if slices.ContainsFunc(opts.Subjects, sharesFiles) {
			return cli.Usagef("two certificates would be named %s.pem: start each --cert with its own name",
				subject.Name)
		}
		opts.Subjects = append(opts.Subjects, subject)
	}
	return pki.Provision(opts)
}

// isWithin reports whether path is dir or below it, without following links.
func isWithin(path, dir string) bool {
	path, pathErr := filepath.Abs(path)
	dir, dirErr := filepath.Abs(dir)
	relative, err := filepath.Rel(dir, path)
	return pathErr == nil && dirErr == nil && err == nil && filepath.IsLocal(relative)
}
