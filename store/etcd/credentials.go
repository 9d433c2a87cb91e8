package etcd

import (
	"context"
	"net"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"klatch/store"
)

// withCurrentPassword returns an interceptor that makes each login use the current password. The etcd client logs in
// again when its token is no longer valid, but knows only the password that it was created with.
func withCurrentPassword(password store.Password) grpc.UnaryClientInterceptor {
	return func(
		ctx context.Context, method string, request, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker,
		opts ...grpc.CallOption,
	) error {
		if login, ok := request.(*etcdserverpb.AuthenticateRequest); ok {
			request = &etcdserverpb.AuthenticateRequest{Name: login.Name, Password: password.Current()}
		}
		return invoke(ctx, method, request, reply, conn, opts...)
	}
}

// currentTLS reads the certificate files for each connection, so that renewed ones are used.
type currentTLS struct {
	credentials.TransportCredentials
	address *address
}

// ClientHandshake implements credentials.TransportCredentials.
func (c currentTLS) ClientHandshake(
	ctx context.Context, authority string, conn net.Conn,
) (net.Conn, credentials.AuthInfo, error) {
	config, err := c.address.tls()
	if err != nil {
		return nil, nil, err
	}
	return credentials.NewTLS(config).ClientHandshake(ctx, authority, conn)
}

// Clone implements credentials.TransportCredentials.
func (c currentTLS) Clone() credentials.TransportCredentials { return c }
