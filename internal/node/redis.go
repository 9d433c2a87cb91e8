package node

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"

	"klatch/internal/keyspace"
	"klatch/internal/server/access"
	"klatch/internal/server/redis"
	"klatch/internal/sys/platform"
	"klatch/internal/telemetry/metrics"
	"klatch/internal/tenant"
	"klatch/internal/web/traffic"
)

// redisListener serves the clients of Redis. The zero value is for a node without such a listener.
type redisListener struct {
	socket net.Listener
	server *redis.Server
}

func (n *Node) bindRedis() error {
	address := n.config.Redis
	if address == "" {
		return nil
	}
	socket, err := net.Listen("tcp", address)
	if errors.Is(err, platform.ErrAddrInUse) {
		return addressInUse("redis", address)
	}
	if err != nil {
		return fmt.Errorf("--redis %s: %w", address, err)
	}
	if config := n.transport.config("redis"); config != nil {
		socket = tls.NewListener(socket, config)
	}
	n.redis.socket = socket
	return nil
}

func (n *Node) serveRedis() {
	if n.redis.socket == nil {
		return
	}
	options := redis.Options{Login: n.loginRedis, Tenant: n.tenants.redisUsage, Sessions: n.config.RedisSessions, Logger: n.logger}
	if n.config.APITokens == "" {
		options.Values = n.values
	}
	n.redis.server = redis.New(options)
	n.serving.Go(func() { n.redis.server.Serve(n.redis.socket) })
}

// loginRedis returns the values that a client may use. The user is the name of a token and the password is its secret. A token for one
// tenant gives the values of this tenant.
func (n *Node) loginRedis(ctx context.Context, address, name, password string) redis.Grant {
	token := n.guard.Login(name, password)
	if token == nil {
		n.guard.Refuse(ctx, address, access.UnknownToken, name)
		return nil
	}
	if n.valuesOf(token) == nil {
		n.guard.Refuse(ctx, address, access.OtherScope, name)
		return nil
	}
	return func() *keyspace.Manager { return n.valuesOf(n.guard.Renew(token)) }
}

// valuesOf returns the values that a token may change, or nil.
func (n *Node) valuesOf(token *access.Token) *keyspace.Manager {
	if token == nil {
		return nil
	}
	found, err := n.tenants.byName(token.Tenant())
	if err != nil || !token.Allows(access.Write, found.Name) {
		return nil
	}
	return found.values
}

// redisUsage returns the counters and the limiter for the commands of the tenant with this space.
func (s *tenantTable) redisUsage(space string) (*traffic.Commands, *tenant.Limiter) {
	found := s.unknown
	if space != found.Space {
		known := s.InSpace(space)
		if known == nil { // it was just removed
			return nil, nil
		}
		found = known.Value()
	}
	return &found.Traffic.Redis, found.Limiter
}

var (
	commandsTotal  = metrics.New("klatch_redis_commands_total", "Commands of Redis clients: answered, failed because of the node or its store, or limited by the rate of their tenant.", "tenant", "outcome")
	commandSeconds = metrics.New("klatch_redis_command_duration_seconds", "Time until the answer to a command was ready. A command takes as long as its pipeline.", "tenant")
)

// writeCommands writes the metrics of a tenant's Redis clients, if it has had any.
func writeCommands(t *traffic.Tenant, out metrics.Writer) {
	if latency := t.Redis.Latency.Read(); latency.Count > 0 {
		out.Counter(commandsTotal, float64(t.Redis.Answered.Load()), t.Name, "answered")
		out.Counter(commandsTotal, float64(t.Redis.Failed.Load()), t.Name, "failed")
		out.Counter(commandsTotal, float64(t.Redis.Limited.Load()), t.Name, "limited")
		out.Histogram(commandSeconds, latency, t.Name)
	}
}

// shutdown ends the connections after their current commands.
func (l *redisListener) shutdown(ctx context.Context) {
	if l.socket != nil {
		_ = l.socket.Close()
	}
	if l.server != nil {
		l.server.Close(ctx)
	}
}
