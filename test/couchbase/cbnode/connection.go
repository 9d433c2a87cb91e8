package cbnode

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"

	"github.com/couchbase/gocbcore/v10/memd"
)

// maxPacketBytes is the maximum request size. A larger request closes the connection.
const maxPacketBytes = 30 << 20

// connection is one client connection. Its fields are owned by the read loop, except for writing and responses.
type connection struct {
	node   *Node
	run    *incarnation
	number uint64
	socket net.Conn

	requests      *memd.Conn
	scram         *scramConversation
	authenticated bool
	selected      bool

	// writing guards responses, which several goroutines may write to concurrently. That codec has no features enabled,
	// because responses carry no collection IDs.
	writing   sync.Mutex
	responses *memd.Conn
}

// stream combines a buffered reader with an unbuffered writer.
type stream struct {
	*bufio.Reader
	io.Writer
}

func newConnection(n *Node, run *incarnation, socket net.Conn) (*connection, *bufio.Reader) {
	reader := bufio.NewReader(socket)
	codec := memd.NewConn(stream{reader, socket})
	return &connection{
		node: n, run: run, number: n.connections.Add(1), socket: socket,
		requests: codec, responses: memd.NewConn(stream{nil, socket}),
	}, reader
}

// serve reads requests until the connection is closed.
func (c *connection) serve(reader *bufio.Reader) {
	for {
		p, err := c.read(reader)
		if err != nil {
			return
		}
		// A frozen node has already read the request, and runs it after Thaw even if the client has timed out.
		if !c.node.waitThawed(c.run.ctx) {
			return
		}
		c.dispatch(p)
	}
}

// read reads a request. It recovers from panics, because the codec does not validate frame lengths.
func (c *connection) read(reader *bufio.Reader) (p *memd.Packet, err error) {
	defer func() {
		if v := recover(); v != nil {
			err = fmt.Errorf("malformed frames: %v", v)
		}
	}()
	if err := checkHeader(reader); err != nil {
		return nil, err
	}
	p, _, err = c.requests.ReadPacket()
	return p, err
}

// checkHeader validates the lengths in the next header before the codec uses them.
func checkHeader(reader *bufio.Reader) error {
	const headerBytes = 24
	header, err := reader.Peek(headerBytes)
	if err != nil {
		return err
	}
	parts := int(binary.BigEndian.Uint16(header[2:])) + int(header[4])
	if memd.CmdMagic(header[0]) != memd.CmdMagicReq {
		// With framing extras, the frame length and the key length take one byte each.
		parts = int(header[2]) + int(header[3]) + int(header[4])
	}
	if body := binary.BigEndian.Uint32(header[8:]); body > maxPacketBytes || int(body) < parts {
		return errors.New("malformed header")
	}
	return nil
}

// dispatch passes a request to the hook and carries out the resulting action. Delayed actions run asynchronously.
func (c *connection) dispatch(p *memd.Packet) {
	n := c.node
	n.count(p.Command)
	action := n.decide(Request{
		Number: n.requests.Add(1), Connection: c.number,
		Command: p.Command, Key: string(p.Key), Collection: p.CollectionID, CAS: p.Cas, Value: p.Value,
		Durable: p.DurabilityLevelFrame != nil,
	})
	if isBootstrap(p.Command) {
		// These commands change connection state, so they run in order even when delayed.
		c.fulfil(p, action, func() reply { r, _ := c.bootstrap(p); return r })
		return
	}
	admitted, withTokens := c.admits(), c.requests.IsFeatureEnabled(memd.FeatureSeqNo)
	run := func() reply {
		if admitted != memd.StatusSuccess {
			return status(admitted)
		}
		return n.execute(p, withTokens)
	}
	if action.Before > 0 || action.After > 0 {
		c.run.goroutines.Go(func() { c.fulfil(p, action, run) })
		return
	}
	c.fulfil(p, action, run)
}

func isBootstrap(command memd.CmdCode) bool {
	switch command {
	case memd.CmdHello, memd.CmdGetErrorMap, memd.CmdSASLListMechs, memd.CmdSASLAuth, memd.CmdSASLStep,
		memd.CmdSelectBucket, memd.CmdGetClusterConfig, memd.CmdNoop:
		return true
	}
	return false
}

// fulfil runs a request and sends the response, subject to the action's fault.
func (c *connection) fulfil(p *memd.Packet, action Action, run func() reply) {
	if !c.run.pause(action.Before) || !c.node.waitThawed(c.run.ctx) {
		return
	}
	var response reply
	switch action.Fault {
	case DropRequest:
		return
	case CloseBefore:
		c.socket.Close()
		return
	case Refuse:
		response.status = action.Status
		if response.status == memd.StatusSuccess {
			response.status = memd.StatusTmpFail
		}
	default:
		response = run()
	}
	switch action.Fault {
	case DropResponse:
		return
	case CloseAfter:
		c.socket.Close()
		return
	}
	if !c.run.pause(action.After) || !c.node.waitThawed(c.run.ctx) {
		return
	}
	c.write(p, response)
}

// write sends the response to p. On error it closes the connection, which also stops the read loop.
func (c *connection) write(p *memd.Packet, r reply) {
	c.writing.Lock()
	defer c.writing.Unlock()
	err := c.responses.WritePacket(&memd.Packet{
		Magic: memd.CmdMagicRes, Command: p.Command, Opaque: p.Opaque,
		Status: r.status, Cas: r.cas, Extras: r.extras, Value: r.value,
	})
	if err != nil {
		c.socket.Close()
	}
}

// collectionID handles COLLECTIONS_GET_CID. The request value is "scope.collection".
func (n *Node) collectionID(p *memd.Packet) reply {
	path := string(p.Value)
	if path == "" {
		path = string(p.Key) // older clients send the path in the key
	}
	scopeName, name, ok := strings.Cut(path, ".")
	if !ok {
		return status(memd.StatusInvalidArgs)
	}
	id, uid, code := n.manifest.id(scopeName, name)
	if code != memd.StatusSuccess {
		return status(code)
	}
	return reply{extras: binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(nil, uid), id)}
}
