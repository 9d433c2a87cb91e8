package couchbase

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"os"

	"github.com/couchbase/gocbcore/v10/memd"

	"klatch/store"
	"klatch/store/couchbase/internal/direct"
)

// ErrMisconfigured is returned when the URL, the credentials, the user's roles or the bucket need an operator's
// attention. Open fails with it. If the problem arises later, it accompanies store.ErrUnavailable.
var ErrMisconfigured = errors.New("misconfigured")

var (
	errSilent       = errors.New("no response")
	errLoading      = errors.New("the bucket is still loading")
	errOutdatedMap  = errors.New("the cluster map is outdated")
	errNoCollection = errors.New("the collection does not exist, or the user has no access to it")
)

const (
	// lostAdvice is for a server that has stopped responding, and neverReachedAdvice for one that never has.
	lostAdvice = "check it and the network path to it. If Couchbase also reports it as down, start it or fail it over"

	neverReachedAdvice = "check that it is running, and that this node can reach that address, which Couchbase " +
		"advertises for it"

	tooSlow    = "the database is too slow: check its load, its disks and the replication between its servers"
	portAdvice = "the data service listens on 11210 for couchbase://, and on 11207 for couchbases://"

	slowRebalance = "Couchbase is rebalancing, and requests wait while their vBucket moves: let the rebalance finish"
	busyRebalance = "Couchbase is rebalancing, and refuses requests while a move lags or memory is short: " +
		"let the rebalance finish"
)

// unreachableError means that a connection has failed without any response from the server.
type unreachableError struct {
	address string
	cause   error
	advice  string
}

func (e *unreachableError) Error() string {
	return fmt.Sprintf("server %s is unreachable (%v): %s", e.address, e.cause, e.advice)
}

func (e *unreachableError) Unwrap() error { return e.cause }

// explain describes the failure of a direct connection, and what to do about it. It returns nil if err is nil. The text
// stays the same while the cause does, so that it is logged once.
func (o Options) explain(address string, err error, adviceIfUnreachable string) error {
	if err == nil {
		return nil
	}
	if problem := o.misconfiguration(err); problem != "" {
		return fmt.Errorf("%w: server %s %s", ErrMisconfigured, address, problem)
	}
	switch {
	case errors.Is(err, errNoCollection):
		return fmt.Errorf("%w: create it with couchbase-cli collection-manage --bucket %s --create-collection %s.%s, "+
			"and %s", err, o.Bucket, o.Scope, o.Collection, o.roleAdvice())
	case errors.Is(err, errOutdatedMap):
		return fmt.Errorf("%w, so a host in the URL may have been failed over: replace it with %s", err, address)
	case errors.Is(err, ErrMisconfigured):
		return err
	case direct.HasStatus(err, memd.StatusKeyNotFound, memd.StatusNoBucket): // also the response during a restart
		return fmt.Errorf("server %s is still starting, or has no bucket %q: %s", address, o.Bucket, o.bucketAdvice())
	case errors.Is(err, errLoading),
		direct.HasStatus(err, memd.StatusTmpFail, memd.StatusNotInitialized, memd.StatusConfigOnly):
		return fmt.Errorf("server %s is still loading the bucket: wait, or check that it has enough memory", address)
	case errors.Is(err, os.ErrDeadlineExceeded), errors.Is(err, context.DeadlineExceeded):
		err = errSilent
	}
	if socket, ok := errors.AsType[*net.OpError](err); ok {
		err = socket.Err // without the local port
	}
	if call, ok := errors.AsType[*os.SyscallError](err); ok {
		err = call.Err
	}
	return &unreachableError{address, err, adviceIfUnreachable}
}

// misconfiguration completes the sentence "server ADDRESS …" for an error that waiting does not cure. It returns "" for
// all others.
func (o Options) misconfiguration(err error) string {
	certificate, untrusted := errors.AsType[*tls.CertificateVerificationError](err)
	_, plaintext := errors.AsType[tls.RecordHeaderError](err)
	response, _ := errors.AsType[*direct.StatusError](err)
	name, otherName := errors.AsType[x509.HostnameError](err)
	socket, _ := errors.AsType[*net.OpError](err)
	alerted := socket != nil && socket.Op == "remote error" // how crypto/tls reports an alert from the server
	switch {
	case otherName:
		return fmt.Sprintf("has a certificate for another name (%v): "+
			"use the name that it lists in the URL, or give the server a certificate that lists %s", name, name.Host)
	case alerted && o.CertFile == "":
		return fmt.Sprintf("refuses the TLS connection (%v): if it requires a client certificate, "+
			"set cert-file and key-file in the URL, in place of the user and the password", socket.Err)
	case alerted:
		return fmt.Sprintf("rejects the client certificate (%v): "+
			"set cert-file to one that has not expired, from a CA that Couchbase trusts", socket.Err)
	case untrusted:
		return fmt.Sprintf("has a certificate that cannot be verified (%v): "+
			"set ca-file in the URL to the certificate of the cluster's CA", certificate.Err)
	case plaintext, errors.Is(err, direct.ErrProtocol):
		return "speaks another protocol on that port: " + portAdvice
	case direct.HasStatus(err, memd.StatusAuthError):
		return fmt.Sprintf("rejects the user %q or the password: %s", o.User, whereCredentials)
	case !direct.HasStatus(err, memd.StatusAccessError):
		return ""
	case response.Command == memd.CmdSelectBucket && o.CertFile != "":
		return fmt.Sprintf("denies access to the bucket %q: enable client certificates in Couchbase, and %s. "+
			"Also check the bucket: %s", o.Bucket, o.roleAdvice(), o.bucketAdvice())
	case response.Command == memd.CmdSelectBucket:
		return fmt.Sprintf("denies access to the bucket %q: %s, and %s", o.Bucket, o.bucketAdvice(), o.roleAdvice())
	}
	return fmt.Sprintf("denies access to the collection (%s): %s", response.Command.Name(), o.roleAdvice())
}

func (o Options) bucketAdvice() string {
	return "if it is missing, create it with couchbase-cli bucket-create --bucket " + o.Bucket +
		" --bucket-type couchbase --bucket-ramsize 256 --bucket-eviction-policy fullEviction" +
		" --storage-backend couchstore --bucket-replica 2 (0 on a single server)"
}

func (o Options) roleAdvice() string {
	user := fmt.Sprintf("the user %q", o.User)
	if o.CertFile != "" {
		user = "the certificate's user"
	}
	return fmt.Sprintf("give %s the roles data_reader[%s],data_writer[%[2]s], "+
		"or bucket_full_access[%s] in the Community Edition", user, o.Bucket+":"+o.Scope+":"+o.Collection, o.Bucket)
}

// symptomOf says what the error of an operation reveals about its server, and what to do about it. It returns "" if the
// error concerns only the document, as a conflict does.
func symptomOf(err error) string {
	if refused, ok := errors.AsType[*store.RefusedError](err); ok {
		return refused.Reason
	}
	if timedOut(err) || errors.Is(err, io.EOF) {
		return tooSlow
	}
	return ""
}
