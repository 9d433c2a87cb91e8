package cluster

import (
	"bufio"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"sync"
)

const (
	// MaxPrivateBytes limits the encoded request and the reply of a [MethodSpec.Private] method.
	MaxPrivateBytes = 32 << 20
	// A frame begins with its ID, and the lengths of its text and its body.
	privateHeaderBytes = 8 + 4 + 4
	// maxQueuedFrames is how many frames can wait for a connection before their senders do.
	maxQueuedFrames = 256
)

// privateFrame is a request or a reply.
type privateFrame struct {
	id   uint64
	text string // the method of a request, or the error of a reply
	body []byte
}

func checkPrivateSize(body []byte) error {
	if len(body) > MaxPrivateBytes {
		return fmt.Errorf("the message has %d bytes, at most %d are allowed", len(body), MaxPrivateBytes)
	}
	return nil
}

// privateConn is either end of a connection for private calls. It is safe for concurrent use.
type privateConn struct {
	life   context.Context // its end must close the socket
	close  context.CancelFunc
	queued chan privateFrame
}

func newPrivateConn(ctx context.Context) *privateConn {
	c := &privateConn{queued: make(chan privateFrame, maxQueuedFrames)}
	c.life, c.close = context.WithCancel(ctx)
	return c
}

// send queues a frame. It returns false if ctx or the connection ends first.
func (c *privateConn) send(ctx context.Context, f privateFrame) bool {
	select {
	case c.queued <- f:
		return true
	case <-c.life.Done():
	case <-ctx.Done():
	}
	return false
}

// run writes the queued frames to conn, and passes those that arrive to receive, until the connection ends.
func (c *privateConn) run(conn io.ReadWriter, receive func(privateFrame)) {
	var writing sync.WaitGroup
	defer writing.Wait()
	defer c.close()
	writing.Go(func() {
		defer c.close()
		c.write(bufio.NewWriterSize(conn, maxFrameBytes))
	})
	for {
		f, err := readPrivateFrame(conn)
		if err != nil {
			return
		}
		receive(f)
	}
}

// write lets the frames that queue up during one system call share the next.
func (c *privateConn) write(out *bufio.Writer) {
	for {
		select {
		case f := <-c.queued:
			head := binary.BigEndian.AppendUint64(out.AvailableBuffer(), f.id)
			head = binary.BigEndian.AppendUint32(head, uint32(len(f.text)))
			head = binary.BigEndian.AppendUint32(head, uint32(len(f.body)))
			_, err := out.Write(append(head, f.text...))
			if err == nil {
				_, err = out.Write(f.body)
			}
			if err == nil && len(c.queued) == 0 {
				err = out.Flush()
			}
			if err != nil {
				return
			}
		case <-c.life.Done():
			return
		}
	}
}

func readPrivateFrame(in io.Reader) (privateFrame, error) {
	var head [privateHeaderBytes]byte
	if _, err := io.ReadFull(in, head[:]); err != nil {
		return privateFrame{}, err
	}
	text, body := binary.BigEndian.Uint32(head[8:]), binary.BigEndian.Uint32(head[12:])
	if text > maxFrameBytes || body > MaxPrivateBytes {
		return privateFrame{}, errFrame
	}
	content := make([]byte, text+body)
	_, err := io.ReadFull(in, content)
	return privateFrame{binary.BigEndian.Uint64(head[:]), string(content[:text]), content[text:]}, err
}
