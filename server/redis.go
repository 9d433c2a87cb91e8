package server

import (
	"context"
	"crypto/tls"
	"math/rand/v2"
	"net"

	"klatch/internal/access"
	"klatch/internal/http/traffic"
	"klatch/internal/keyspace"
	"klatch/internal/server/redis"
	"klatch/internal/tenant"
)

// serveRedis serves Redis clients on socket until Shutdown.
func (h *host) serveRedis(socket net.Listener) {
	options := redis.Options{
		Login: h.loginRedis, Tenant: h.redisUsage, Sessions: h.Config.RedisSessions,
		Logger:  h.RequestLogger,
		Buffers: h.Buffers, Unsupported: &h.Tenants.Traffic().Unsupported,
		Topology: h.redisTopology,
		Hub:      h.Messages, IDBase: rand.Int64N(1 << 52), // JavaScript numbers have 53 bits
	}
	if h.Config.APITokens == "" {
		options.Values = h.Tenants.Default().Values
	}
	if secure := h.transport.config("redis"); secure != nil {
		socket = tls.NewListener(socket, secure)
	}
	h.redis = redis.New(options)
	open, closed := context.WithCancel(context.Background())
	h.serving.Go(func() { h.redis.WatchNodes(open) })
	h.serving.Go(func() {
		defer closed()
		h.redis.Serve(socket)
	})
}

// loginRedis authenticates a Redis client, whose user name and password are a token's name and secret. A single-tenant
// token grants that tenant's keyspace.
func (h *host) loginRedis(ctx context.Context, address, name, password string) redis.Grant {
	token := h.Guard.Login(name, password)
	if token == nil {
		h.Guard.Refuse(ctx, address, access.UnknownToken, name)
		return nil
	}
	if h.valuesOf(token) == nil {
		h.Guard.Refuse(ctx, address, access.OtherScope, name)
		return nil
	}
	return func() *keyspace.Manager { return h.valuesOf(h.Guard.Renew(token)) }
}

// valuesOf returns the keyspace that token may write to, or nil.
func (h *host) valuesOf(token *access.Token) *keyspace.Manager {
	if token == nil {
		return nil
	}
	found, err := h.Tenants.ByName(token.Tenant())
	if err != nil || !token.Allows(access.Write, found.Name) {
		return nil
	}
	return found.Values
}

// redisUsage returns the command counters and rate limiter of the tenant that owns space.
func (h *host) redisUsage(space string) (*traffic.Commands, *tenant.Limiter) {
	found := h.Tenants.Default()
	if space != found.Space {
		known := h.Tenants.InSpace(space)
		if known == nil { // just removed
			return nil, nil
		}
		found = known.Value()
	}
	return &found.Traffic.Redis, found.Limiter
}
