package cbnode

import (
	"bufio"
	"io"
	"net"
	"sync"

	"github.com/couchbase/gocbcore/v10/memd"
)

// flexibleMagic begins a request with framing extras.
const flexibleMagic = 0x08

// connection is one client connection. Its fields are owned by the read loop, except for writing and responses.
type connection struct {
	*incarnation
	socket net.Conn

	reader    *bufio.Reader
	requests  *memd.Conn
	scram     *scramConversation
	user      string // empty until authenticated
	certified bool   // a client certificate has named the user, which rules out SASL
	selected  bool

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

func newConnection(run *incarnation, socket net.Conn) *connection {
	reader := bufio.NewReader(socket)
	return &connection{
		incarnation: run, socket: socket, reader: reader,
		requests: memd.NewConn(stream{reader, socket}), responses: memd.NewConn(stream{nil, socket}),
	}
}

// serve reads requests until the connection is closed, or the client turns out to speak another protocol.
func (c *connection) serve() {
	if !c.handshake() {
		return
	}
	for {
		magic, err := c.reader.Peek(1)
		if err != nil || memd.CmdMagic(magic[0]) != memd.CmdMagicReq && magic[0] != flexibleMagic {
			return
		}
		p, _, err := c.requests.ReadPacket()
		c.waitHealed()
		// A frozen server has already read the request, and runs it after Thaw even if the client has timed out.
		if err != nil || !c.pause(0) {
			return
		}
		c.dispatch(p)
	}
}

// dispatch passes a request to the hook and carries out the resulting action. Requests that wait do not block others.
func (c *connection) dispatch(p *memd.Packet) {
	level := levelOf(p)
	action := c.cluster.decide(Request{
		Server: c.server.index, VBucket: int(p.Vbucket),
		Command: p.Command, Key: string(p.Key), Collection: p.CollectionID, CAS: p.Cas, Value: p.Value,
		Durable: level != 0, Level: level,
	})
	if action.Fault == Silence {
		<-c.ctx.Done()
		return
	}
	if isBootstrap(p.Command) || !c.selected {
		// These commands depend on the connection's state, so they run in order even when delayed.
		c.fulfil(p, action, func() reply { return c.bootstrap(p) })
		return
	}
	r := request{
		Packet: p, incarnation: c.incarnation,
		privileges: c.cluster.privilegesOf(c.user), withTokens: c.requests.IsFeatureEnabled(memd.FeatureSeqNo),
	}
	if action.Before > 0 || action.After > 0 || level != 0 {
		c.goroutines.Go(func() { c.fulfil(p, action, r.execute) })
		return
	}
	c.fulfil(p, action, r.execute)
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
	if !c.pause(action.Before) {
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
	if !c.pause(action.After) {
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
