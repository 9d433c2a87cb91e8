// Package direct sends requests to one Couchbase server, on a connection of its own.
//
// gocb routes, queues and retries each request, so nearly every failure ends as a timeout. A direct connection fails
// with the cause: a refused connection, an untrusted certificate, or the status that the server returned. Closing it
// affects no other request. The packet codec and SCRAM are gocbcore's.
package direct

import (
	"bufio"
	"context"
	"crypto/sha512"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"time"

	"github.com/couchbase/gocbcore/v10/memd"
	scram "github.com/couchbase/gocbcore/v10/scram"
)

// features are those that a connection asks for.
var features = []memd.HelloFeature{
	memd.FeatureXerror, memd.FeatureSelectBucket, memd.FeatureJSON, memd.FeatureCollections,
	memd.FeatureAltRequests, memd.FeatureSyncReplication, memd.FeatureSeqNo,
}

// ErrProtocol is returned if the peer sends something other than a well-formed response.
var ErrProtocol = errors.New("not the protocol of Couchbase's data service")

// StatusError is a response whose status is not success.
type StatusError struct {
	Command memd.CmdCode
	Status  memd.StatusCode
}

func (e *StatusError) Error() string {
	return fmt.Sprintf("%s: %s (status %#x)", e.Command.Name(), e.Status, uint16(e.Status))
}

// HasStatus reports whether err is a [StatusError] with one of the statuses.
func HasStatus(err error, statuses ...memd.StatusCode) bool {
	response, ok := errors.AsType[*StatusError](err)
	return ok && slices.Contains(statuses, response.Status)
}

// Dialer opens connections to a bucket.
type Dialer struct {
	Bucket   string
	User     string // empty if a client certificate names the user
	Password func() string
	TLS      func() (*tls.Config, error) // called for each connection; nil for plaintext
}

// Dial connects to the data service at host:port, authenticates, and selects the bucket. ctx bounds only these steps.
// The caller must close the connection.
func (d Dialer) Dial(ctx context.Context, address string) (*Conn, error) {
	dial := new(net.Dialer).DialContext
	if d.TLS != nil {
		config, err := d.TLS()
		if err != nil {
			return nil, err
		}
		dial = (&tls.Dialer{Config: config}).DialContext
	}
	socket, err := dial(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	c := &Conn{socket: socket, reader: bufio.NewReader(socket)}
	c.codec = memd.NewConn(struct {
		io.Reader
		io.Writer
	}{c.reader, socket})
	if err := d.handshake(ctx, c); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

func (d Dialer) handshake(ctx context.Context, c *Conn) error {
	hello := memd.Packet{Command: memd.CmdHello, Key: []byte("klatch")}
	for _, feature := range features {
		hello.Value = binary.BigEndian.AppendUint16(hello.Value, uint16(feature))
	}
	accepted, err := c.Do(ctx, hello)
	if err != nil {
		return err
	}
	for list := accepted.Value; len(list) >= 2; list = list[2:] {
		c.codec.EnableFeature(memd.HelloFeature(binary.BigEndian.Uint16(list)))
	}
	if err := d.authenticate(ctx, c); err != nil {
		return err
	}
	_, err = c.Do(ctx, memd.Packet{Command: memd.CmdSelectBucket, Key: []byte(d.Bucket)})
	return err
}

// authenticate uses PLAIN (RFC 4616) inside TLS, which LDAP users need, and otherwise SCRAM (RFC 5802), which does not
// reveal the password.
func (d Dialer) authenticate(ctx context.Context, c *Conn) error {
	if d.User == "" {
		return nil
	}
	if d.TLS != nil {
		message := "\x00" + d.User + "\x00" + d.Password()
		_, err := c.Do(ctx, memd.Packet{Command: memd.CmdSASLAuth, Key: []byte("PLAIN"), Value: []byte(message)})
		return err
	}
	client := scram.NewClient(sha512.New, d.User, d.Password())
	var challenge []byte
	for command := memd.CmdSASLAuth; client.Step(challenge); command = memd.CmdSASLStep {
		response, err := c.Do(ctx, memd.Packet{Command: command, Key: []byte("SCRAM-SHA512"), Value: client.Out()})
		if err != nil && !HasStatus(err, memd.StatusAuthContinue) {
			return err
		}
		challenge = response.Value
	}
	return client.Err()
}

// Conn is an authenticated connection. It is not safe for concurrent use. After any error other than a [StatusError],
// it can only be closed.
type Conn struct {
	socket net.Conn
	reader *bufio.Reader
	codec  *memd.Conn
}

// Close closes the connection.
func (c *Conn) Close() { _ = c.socket.Close() }

// Do sends a request and returns its first response, as [Conn.Receive] does.
func (c *Conn) Do(ctx context.Context, request memd.Packet) (*memd.Packet, error) {
	defer context.AfterFunc(ctx, c.interrupt)()
	request.Magic = memd.CmdMagicReq
	if err := c.codec.WritePacket(&request); err != nil {
		return nil, err
	}
	return c.Receive(ctx)
}

// Receive returns the next response. If its status is not success, it also returns a [StatusError].
func (c *Conn) Receive(ctx context.Context) (*memd.Packet, error) {
	defer context.AfterFunc(ctx, c.interrupt)()
	if err := c.checkHeader(); err != nil {
		return nil, err
	}
	response, _, err := c.codec.ReadPacket()
	if err == nil && response.Status != memd.StatusSuccess {
		err = &StatusError{response.Command, response.Status}
	}
	return response, err
}

// CollectionID returns the ID by which requests name scope.collection.
func (c *Conn) CollectionID(ctx context.Context, name string) (uint32, error) {
	const manifestBytes, idBytes = 8, 4
	response, err := c.Do(ctx, memd.Packet{Command: memd.CmdCollectionsGetID, Value: []byte(name)})
	if err != nil {
		return 0, err
	}
	if len(response.Extras) != manifestBytes+idBytes {
		return 0, ErrProtocol
	}
	return binary.BigEndian.Uint32(response.Extras[manifestBytes:]), nil
}

// Idle waits for the duration, or until the connection breaks. No request may be in flight.
func (c *Conn) Idle(ctx context.Context, d time.Duration) {
	_ = c.socket.SetReadDeadline(time.Now().Add(d))
	defer context.AfterFunc(ctx, c.interrupt)()
	_, _ = c.reader.Peek(1) // the next request reports any error but the timeout
	_ = c.socket.SetReadDeadline(time.Time{})
}

// interrupt makes all reads and writes time out.
func (c *Conn) interrupt() { _ = c.socket.SetDeadline(time.Now()) }

// checkHeader validates the header of the next response, because the codec allocates and slices by its lengths.
func (c *Conn) checkHeader() error {
	const headerBytes, maxBodyBytes = 24, 32 << 20
	header, err := c.reader.Peek(headerBytes)
	if err != nil {
		return err
	}
	key := uint32(binary.BigEndian.Uint16(header[2:]))
	extras := uint32(header[4])
	body := binary.BigEndian.Uint32(header[8:])
	if memd.CmdMagic(header[0]) != memd.CmdMagicRes || body > maxBodyBytes || key+extras > body {
		return ErrProtocol
	}
	return nil
}
