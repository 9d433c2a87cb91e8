package server

import (
	"go.uber.org/zap"

	"klatch/internal/config"
	"klatch/internal/node"
	"klatch/internal/server/access"
	"klatch/internal/sys/secret"
)

// watchTokens loads the token file, and reloads it whenever it changes.
func (h *host) watchTokens(files *node.Reloader) error {
	if h.config.APITokens == "" {
		return nil
	}
	return files.Add("api-tokens", h.useTokens, node.File{Path: h.config.APITokens, Read: secret.ReadFile})
}

// useTokens replaces the tokens that the API accepts.
func (h *host) useTokens(texts [][]byte) error {
	tokens, err := access.ParseTokens(texts[0])
	if err != nil {
		return err
	}
	if err := h.guard.SetTokens(tokens); err != nil {
		return err
	}
	if len(tokens) == 0 {
		h.logger.Warn("the token file is empty, so the API refuses all requests", zap.String("file", h.config.APITokens))
	}
	return nil
}

// namedHosts returns the function that checks the Host of each request to a listener. It returns nil if the listener accepts any
// host. Only a listener on loopback without tokens needs this check, and gets the function named. Without the check, a web page
// could use the API through a browser on this machine.
func (h *host) namedHosts(key string, named func(host string) bool) func(string) bool {
	for _, l := range h.config.HTTPListeners() {
		if l.Key == key && h.config.APITokens == "" && config.IsLoopback(l.Address) {
			return named
		}
	}
	return nil
}
