package resp

import (
	"fmt"
	"io"
	"strconv"
)

// roundTrip sends one command and returns its reply, or nil for a null reply.
func (c *testClient) roundTrip(args ...string) *string {
	c.t.Helper()
	c.send(args)
	return c.readReply()
}

// send pipelines commands.
func (c *testClient) send(commands ...[]string) {
	c.t.Helper()
	text := ""
	for _, args := range commands {
		text += fmt.Sprintf("*%d\r\n", len(args))
		for _, a := range args {
			text += fmt.Sprintf("$%d\r\n%s\r\n", len(a), a)
		}
	}
	if _, err := io.WriteString(c.net, text); err != nil {
		c.t.Fatal(err)
	}
}

func (c *testClient) readReply() *string {
	c.t.Helper()
	line, err := c.replies.ReadString('\n')
	if err != nil {
		c.t.Fatal(err)
	}
	if line[0] != '$' {
		return &line
	}
	size, _ := strconv.Atoi(line[1 : len(line)-2])
	if size < 0 {
		return nil
	}
	resp := make([]byte, size+2)
	if _, err := io.ReadFull(c.replies, resp); err != nil {
		c.t.Fatal(err)
	}
	found := string(resp[:size])
	return &found
}
