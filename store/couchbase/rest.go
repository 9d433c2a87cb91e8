package couchbase

import (
	"context"
	"crypto/sha512"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"

	"github.com/couchbase/gocb/v2"
	"github.com/couchbase/gocbcore/v10"
	scram "github.com/couchbase/gocbcore/v10/scram"
)

// restClient calls the REST API. gocb's own calls would send the password even without TLS.
type restClient struct {
	agent *gocbcore.Agent
	opts  Options
	// server is the index of a data server that is up. The cluster map lists their REST APIs first, in the same order.
	server int
}

func (r restClient) bucketPath() string {
	return "/pools/default/buckets/" + url.PathEscape(r.opts.Bucket)
}

// get decodes the response to a GET.
func (r restClient) get(ctx context.Context, path string, into any) error {
	body, err := r.do(ctx, http.MethodGet, path, nil)
	if err != nil {
		return err
	}
	return json.Unmarshal(body, into)
}

// create adds a scope or a collection to the list at path.
func (r restClient) create(ctx context.Context, path, name string) error {
	_, err := r.do(ctx, http.MethodPost, path, url.Values{"name": {name}})
	return err
}

// do returns the body of a successful response. The error for any other quotes the start of its body.
func (r restClient) do(ctx context.Context, method, path string, form url.Values) ([]byte, error) {
	const maxBodyBytes = 16 << 20
	endpoints := r.agent.MgmtEps()
	if r.server >= len(endpoints) {
		return nil, gocb.ErrServiceNotAvailable
	}
	request, err := http.NewRequestWithContext(ctx, method, endpoints[r.server]+path, strings.NewReader(form.Encode()))
	if err != nil {
		return nil, err
	}
	request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	switch {
	case r.opts.CertFile != "": // gocb's HTTP client presents the certificate
	case r.opts.TLS:
		request.SetBasicAuth(r.opts.User, r.opts.Password.Current())
	default:
		if err := r.setSCRAMAuth(request); err != nil {
			return nil, fmt.Errorf("%s %s: %w", method, path, err)
		}
	}
	response, err := r.agent.HTTPClient().Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(io.LimitReader(response.Body, maxBodyBytes))
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s %s: %s %.1000s", method, path, response.Status, body)
	}
	return body, err
}

// setSCRAMAuth fetches a challenge, and adds the proof of the password to the request (RFC 7804). The server's own
// proof is not checked, because without TLS it says nothing about the rest of the response.
func (r restClient) setSCRAMAuth(request *http.Request) error {
	const scheme = "SCRAM-SHA-512 "
	client := scram.NewClient(sha512.New, r.opts.User, r.opts.Password.Current())
	if !client.Step(nil) {
		return client.Err()
	}
	first, err := http.NewRequestWithContext(request.Context(), request.Method, request.URL.String(), nil)
	if err != nil {
		return err
	}
	first.Header.Set("Authorization", scheme+"data="+base64.StdEncoding.EncodeToString(client.Out()))
	response, err := r.agent.HTTPClient().Do(first)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	schemeAndID, data, _ := strings.Cut(response.Header.Get("WWW-Authenticate"), ",data=")
	challenge, err := base64.StdEncoding.DecodeString(data)
	if err != nil || !strings.HasPrefix(schemeAndID, scheme) {
		return errors.New("the server does not offer SCRAM: use couchbases://")
	}
	if !client.Step(challenge) {
		return client.Err()
	}
	request.Header.Set("Authorization", schemeAndID+",data="+base64.StdEncoding.EncodeToString(client.Out()))
	return nil
}
