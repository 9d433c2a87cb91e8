package resp

import (
	"bytes"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"

	"klatch/internal/record"
	"klatch/internal/testkit/fake"
	"klatch/module/redis/internal/keyspace"
)

func newBareServer(t *testing.T, st *fake.Store) *Server {
	engine := record.New(record.Options{Store: st, Publisher: fake.Publisher{}, Writer: 1})
	values, err := keyspace.New(keyspace.Options{Records: engine, Tenant: "t", MaxBytes: 16 << 20})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(values.Close)
	refuse := func(string, string, string) Grant { return nil }
	return New(Options{Values: values, Login: refuse, Logger: zap.NewNop()})
}

// encode converts commands, separated by semicolons, to RESP.
func encode(commands string) []byte {
	var out reply
	for command := range strings.SplitSeq(commands, ";") {
		out.texts(strings.Fields(command))
	}
	return out.buf
}

// converse serves a connection that sends input and closes, and returns the replies.
func converse(s *Server, input []byte) string {
	conn := &scriptedConn{input: input, packet: len(input)}
	newConnection(s, conn).serve()
	return conn.output.String()
}

// scriptedConn delivers fixed input in packets of a given size. It costs much less than a simulated network, whose
// overhead would hide that of the commands.
type scriptedConn struct {
	input  []byte
	packet int
	output bytes.Buffer
}

func (c *scriptedConn) Read(p []byte) (int, error) {
	if len(c.input) == 0 {
		return 0, io.EOF
	}
	n := copy(p[:min(len(p), c.packet)], c.input)
	c.input = c.input[n:]
	return n, nil
}

func (c *scriptedConn) Write(p []byte) (int, error)    { return c.output.Write(p) }
func (*scriptedConn) Close() error                     { return nil }
func (*scriptedConn) LocalAddr() net.Addr              { return &net.TCPAddr{} }
func (*scriptedConn) RemoteAddr() net.Addr             { return &net.TCPAddr{} }
func (*scriptedConn) SetDeadline(time.Time) error      { return nil }
func (*scriptedConn) SetReadDeadline(time.Time) error  { return nil }
func (*scriptedConn) SetWriteDeadline(time.Time) error { return nil }
