package main

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"klatch/internal/cli"
)

// serviceAccountDir is where Kubernetes mounts a pod's credentials for the API server.
const serviceAccountDir = "/var/run/secrets/kubernetes.io/serviceaccount"

// initKubernetesSecret runs klatch init --kubernetes-secret.
func initKubernetesSecret(cmd *cobra.Command, name string) error {
	host := os.Getenv("KUBERNETES_SERVICE_HOST")
	if host == "" {
		return cli.Usagef("--kubernetes-secret works only in a pod: elsewhere, use --secrets-dir")
	}
	api, err := newKubernetesAPI(net.JoinHostPort(host, os.Getenv("KUBERNETES_SERVICE_PORT")), serviceAccountDir)
	if err != nil {
		return fmt.Errorf("read the pod's service account: %w", err)
	}
	data, err := generateNodeSecrets()
	if err != nil {
		return err
	}
	created, err := api.createSecret(cmd.Context(), name, data)
	if err != nil {
		return fmt.Errorf("create the Secret %s: %w", name, err)
	}
	if !created {
		return cli.Printf(cmd, "The Secret %s exists already. Nothing has changed.\n", name)
	}
	return cli.Printf(cmd, "Created the Secret %s.\n", name)
}

// generateNodeSecrets returns a new cluster secret, new API tokens and the file with their hashes, by file name.
func generateNodeSecrets() (map[string]string, error) {
	files := map[string]string{}
	for _, s := range deploymentSecrets {
		switch {
		case s.name == clusterSecretName:
			files[s.name] = s.generate()
		case s.scope != "":
			files[s.name] = s.generate()
			line, err := s.tokenLine(files[s.name])
			if err != nil {
				return nil, err
			}
			files[apiTokensName] += line + "\n"
		}
	}
	return files, nil
}

// kubernetesAPI calls the API server as a pod's service account.
type kubernetesAPI struct {
	client       *http.Client
	namespaceURL string
	token        string
}

// newKubernetesAPI returns a client of the API server at address, with the service account's files in dir.
func newKubernetesAPI(address, dir string) (*kubernetesAPI, error) {
	files := map[string]string{}
	for _, name := range []string{"ca.crt", "namespace", "token"} {
		text, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			return nil, err
		}
		files[name] = strings.TrimSpace(string(text))
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM([]byte(files["ca.crt"])) {
		return nil, errors.New("ca.crt holds no certificate")
	}
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true}
	return &kubernetesAPI{
		client:       &http.Client{Transport: transport, Timeout: 30 * time.Second},
		namespaceURL: "https://" + address + "/api/v1/namespaces/" + files["namespace"],
		token:        files["token"],
	}, nil
}

// createSecret creates a Secret, and returns false if one of that name exists. The API server decides that atomically,
// so concurrent calls are safe, and the service account needs no permission to read or change Secrets.
//
// The Secret has no labels and no owner, because deployment tools use those to find the objects that they may prune.
func (k *kubernetesAPI) createSecret(ctx context.Context, name string, data map[string]string) (bool, error) {
	body, err := json.Marshal(map[string]any{
		"apiVersion": "v1",
		"kind":       "Secret",
		"metadata":   map[string]string{"name": name},
		"stringData": data,
	})
	if err != nil {
		return false, err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, k.namespaceURL+"/secrets", bytes.NewReader(body))
	if err != nil {
		return false, err
	}
	request.Header.Set("Authorization", "Bearer "+k.token)
	request.Header.Set("Content-Type", "application/json")
	response, err := k.client.Do(request)
	if err != nil {
		return false, err
	}
	defer response.Body.Close()
	if response.StatusCode == http.StatusCreated {
		return true, nil
	}
	const maxBody = 64 << 10
	var status struct{ Reason, Message string }
	if json.NewDecoder(io.LimitReader(response.Body, maxBody)).Decode(&status) != nil {
		return false, errors.New(response.Status)
	}
	if status.Reason == "AlreadyExists" { // 409 alone can also mean a concurrent update of a resource quota
		return false, nil
	}
	return false, fmt.Errorf("%s: %s", response.Status, status.Message)
}
