package server

import (
	"context"
	"slices"
	"time"

	"go.uber.org/zap"

	"klatch/internal/access"
	"klatch/internal/clock"
	"klatch/internal/config"
	"klatch/internal/node"
	"klatch/internal/secret"
	"klatch/internal/telemetry/health"
)

// watchTokens loads the token file, and reloads it whenever it changes.
func (h *host) watchTokens(files *node.Reloader) error {
	if !h.Config.HasTokens() {
		return nil
	}
	if h.Config.APITokens == "" {
		return h.useTokens([][]byte{nil})
	}
	return files.Add(h.Config, "api-tokens", h.useTokens, node.File{Path: h.Config.APITokens, Read: secret.ReadFile})
}

// useTokens replaces the tokens that the API accepts.
func (h *host) useTokens(texts [][]byte) error {
	tokens, err := access.ParseTokens(slices.Concat(texts[0], []byte("\n"+h.Config.OwnTokens)))
	if err != nil {
		return err
	}
	if err := h.Guard.SetTokens(tokens); err != nil {
		return err
	}
	if len(tokens) == 0 {
		h.Logger.Warn("the token file is empty, so the API refuses all requests",
			zap.String("file", h.Config.APITokens))
	}
	return nil
}

// reportRefusals maintains health.TokensRefused until ctx is done. The text has no addresses, because anyone can read
// /readyz.
func (h *host) reportRefusals(ctx context.Context) {
	for clock.AwaitTick(ctx, time.Second) == nil {
		h.Problems.SetIf(h.Guard.KeepsRefusing(), health.TokensRefused,
			"requests with unknown tokens are being refused: if the token file has changed, put it back, or give the "+
				"clients their new tokens. The log has their addresses")
	}
}

// namedHosts returns a listener's Host header check: named for a loopback listener without tokens, and nil (any host)
// otherwise. Without the check, a web page could reach such a listener's API through a local browser.
func (h *host) namedHosts(key string, named func(host string) bool) func(string) bool {
	for _, l := range h.Config.HTTPListeners() {
		if l.Key == key && !h.Config.HasTokens() && config.IsLoopback(l.Address) {
			return named
		}
	}
	return nil
}
