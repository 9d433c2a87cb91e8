package api

import (
	"errors"
	"net/http"
	"net/netip"

	"klatch/internal/http/problem"
	"klatch/internal/membership/keyring"
)

// getKeyring lists the fingerprints of the secrets that each node accepts.
func (c Call) getKeyring() error {
	return c.writeJSON(http.StatusOK, map[string]any{"nodes": c.api.Keys.List(c.Context())})
}

// installSecret makes all nodes accept a new secret.
func (c Call) installSecret() error {
	var body struct {
		Secret string `json:"secret"`
	}
	if err := c.readJSON(&body); err != nil {
		return err
	}
	from, err := netip.ParseAddrPort(c.Request.RemoteAddr)
	if c.Request.TLS == nil && (err != nil || !from.Addr().Unmap().IsLoopback()) {
		return problem.BadRequest("The secret was sent over the network in clear text: do not use it. " +
			"Make a new one, and send it by HTTPS or from the node's own machine.")
	}
	return c.changeKeyring(keyring.Change{Step: keyring.Install, Secret: body.Secret})
}

// stepKeyring returns a handler for the Use or Remove step of key rotation. Use switches all nodes to encrypting with
// an installed secret; Remove uninstalls a secret from all nodes.
func stepKeyring(step keyring.Step) Handler {
	return func(c Call) error {
		var body struct {
			Fingerprint string `json:"fingerprint"`
		}
		if err := c.readJSON(&body); err != nil {
			return err
		}
		return c.changeKeyring(keyring.Change{Step: step, Fingerprint: body.Fingerprint})
	}
}

func (c Call) changeKeyring(change keyring.Change) error {
	switch nodes, err := c.api.Keys.Change(c.Context(), change); {
	case errors.Is(err, keyring.ErrInvalid):
		return problem.BadRequest("%v.", err)
	case errors.Is(err, keyring.ErrRefused):
		return problem.New(http.StatusConflict, "keyring-refused", "The secrets were not changed", "%v.", err)
	case err != nil:
		return problem.New(http.StatusServiceUnavailable, "keyring-unknown",
			"It is unknown whether the secrets were changed",
			"%v. Look at the secrets of all nodes. It is safe to send the same change again.", err).Retry(1)
	default:
		c.annotate(nameField("fingerprint", change.Fingerprint)) // an unknown one might be a secret
		return c.writeJSON(http.StatusOK, map[string]any{"nodes": nodes})
	}
}
