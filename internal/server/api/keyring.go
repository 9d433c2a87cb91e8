package api

import (
	"errors"
	"net/http"
	"net/netip"

	"klatch/internal/membership/keyring"
	"klatch/internal/web/problem"
)

// getKeyring lists the fingerprints of the secrets that each node accepts.
func (a *API) getKeyring(w http.ResponseWriter, r *http.Request) {
	if !knownParameters(w, r) {
		return
	}
	a.writeJSON(w, http.StatusOK, map[string]any{"nodes": a.Keys.List(r.Context())})
}

// installSecret makes all nodes accept a new secret.
func (a *API) installSecret(w http.ResponseWriter, r *http.Request) {
	var body struct {
		Secret string `json:"secret"`
	}
	if !knownParameters(w, r) || !a.readJSON(w, r, &body) {
		return
	}
	from, err := netip.ParseAddrPort(r.RemoteAddr)
	if r.TLS == nil && (err != nil || !from.Addr().Unmap().IsLoopback()) {
		problem.BadRequest("The secret was sent over the network in clear text: do not use it. " +
			"Make a new one, and send it by HTTPS or from the node's own machine.").Write(w)
		return
	}
	a.changeKeyring(w, r, keyring.Change{Step: keyring.Install, Secret: body.Secret})
}

// stepKeyring returns a handler for the Use or Remove step of key rotation. Use switches all nodes to encrypting with
// an installed secret; Remove uninstalls a secret from all nodes.
func (a *API) stepKeyring(step keyring.Step) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var body struct {
			Fingerprint string `json:"fingerprint"`
		}
		if knownParameters(w, r) && a.readJSON(w, r, &body) {
			a.changeKeyring(w, r, keyring.Change{Step: step, Fingerprint: body.Fingerprint})
		}
	}
}

func (a *API) changeKeyring(w http.ResponseWriter, r *http.Request, change keyring.Change) {
	nodes, err := a.Keys.Change(r.Context(), change)
	if err != nil {
		keyringProblem(err).Write(w)
		return
	}
	a.writeJSON(w, http.StatusOK, map[string]any{"nodes": nodes})
}

func keyringProblem(err error) problem.Problem {
	switch {
	case errors.Is(err, keyring.ErrInvalid):
		return problem.BadRequest("%v.", err)
	case errors.Is(err, keyring.ErrRefused):
		return problem.Problem{
			Name: "keyring-refused", Status: http.StatusConflict, Title: "The secrets were not changed",
			Detail: err.Error() + ".",
		}
	default:
		return problem.Problem{
			Name: "keyring-unknown", Status: http.StatusServiceUnavailable, RetryAfter: 1,
			Title:  "It is unknown whether the secrets were changed",
			Detail: err.Error() + ". Look at the secrets of all nodes. It is safe to send the same change again.",
		}
	}
}
