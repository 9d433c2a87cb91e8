package redis

import (
	"context"
	"fmt"

	"klatch/internal/access"
	"klatch/internal/tenant"
	"klatch/module/redis/internal/keyspace"
	"klatch/module/redis/internal/resp"
	"klatch/module/redis/internal/resp/script"
)

// Serve implements module.Server.
func (p *port) Serve() error {
	socket := p.host.Listener(listener)
	if socket == nil {
		return nil
	}
	if err := script.CheckLayout(); err != nil {
		return fmt.Errorf("starting the Redis port: %w", err)
	}
	options := resp.Options{
		Login: p.login, Tenant: p.usage, Topology: p.topology, BlameCPU: p.host.Node.BlameCPU,
		Logger: p.host.RequestLogger, Buffers: p.host.Buffers, Unsupported: &p.counters.unsupported, Hub: &p.hub,
	}
	if !p.host.Config.HasTokens() {
		options.Values = p.values
	}
	p.server = resp.New(options)
	open, closed := context.WithCancel(context.Background())
	p.host.Go(func(context.Context) { p.watchNodes(open) })
	p.host.Go(func(context.Context) {
		defer closed()
		p.server.Serve(socket)
	})
	return nil
}

// Shutdown implements module.Shutdowner.
func (p *port) Shutdown(ctx context.Context) {
	if p.server != nil {
		p.server.Close(ctx)
	}
}

// login authenticates a Redis client, whose user name and password are a token's name and secret. A single-tenant
// token grants that tenant's keyspace.
func (p *port) login(address, name, password string) resp.Grant {
	token := p.host.Guard.Login(name, password)
	if token == nil {
		p.host.Guard.Refuse(address, access.UnknownToken, name)
		return nil
	}
	if p.granted(token) == nil {
		p.host.Guard.Refuse(address, access.OtherScope, name)
		return nil
	}
	return func() *keyspace.Manager { return p.granted(p.host.Guard.Renew(token)) }
}

// granted returns the keyspace that token may write to, or nil.
func (p *port) granted(token *access.Token) *keyspace.Manager {
	if token == nil {
		return nil
	}
	found, err := p.host.Tenants.ByName(token.Tenant())
	if err != nil || !token.Allows(access.Write, found.Name) {
		return nil
	}
	return p.keysOf(found)
}

// usage returns the command counters and rate limiter of the tenant that owns space.
func (p *port) usage(space string) (*resp.Counts, *tenant.Limiter) {
	found := p.host.Tenants.Default()
	if space != found.Space {
		known := p.host.Tenants.InSpace(space)
		if known == nil { // just removed
			return nil, nil
		}
		found = known.Value()
	}
	return p.tenants.Of(found).counts(), found.Limiter
}
