package supervisor

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/signal"
	"slices"
	"syscall"
	"time"
)

// The node inherits one end of a socket pair as linkFD. The listening sockets follow, in the order of their keys.
const linkFD = 3

// Handover is what the node gets from its supervisor, besides its settings.
type Handover struct {
	Listeners map[string]*os.File `json:"-"` // listening sockets, by the key of their setting
	Tokens    string              // lines of a token file
	TokenFile string              // to remove at the end, if it is not empty
	OwnName   bool                // the user has not chosen the node's name
}

// message goes from the supervisor to the node. The first one has the Handover.
type message struct {
	Handover  Handover `json:",omitzero"`
	Listeners []string `json:",omitempty"`
	Command   int      `json:",omitempty"` // the ID of the process to kill if the link breaks
	Stop      bool     `json:",omitempty"`
}

// nodeLink is the supervisor's end of the link.
type nodeLink struct {
	socket *os.File
	ready  chan struct{} // closed when the command may start
}

// startNode starts the node in a process group of its own, which the terminal's signals do not reach.
func (s *supervisor) startNode() error {
	s.node.began = time.Now()
	pair, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	if err != nil {
		return fmt.Errorf("start the node: %w", err)
	}
	syscall.CloseOnExec(pair[0]) // no other goroutine starts a process meanwhile
	syscall.CloseOnExec(pair[1])
	own, other := os.NewFile(uintptr(pair[0]), "node"), os.NewFile(uintptr(pair[1]), "supervisor")
	defer other.Close()

	const closed = ^uintptr(0) // Go's runtime opens /dev/null in its place
	files := []uintptr{closed, 1, 2, other.Fd()}
	keys := slices.Sorted(maps.Keys(s.opts.Handover.Listeners))
	for _, key := range keys {
		files = append(files, s.opts.Handover.Listeners[key].Fd())
	}
	pid, err := syscall.ForkExec(s.opts.Node.Path, s.opts.Node.Args, &syscall.ProcAttr{
		Env: s.opts.Node.Env, Files: files, Sys: &syscall.SysProcAttr{Setpgid: true},
	})
	if err != nil {
		return errors.Join(fmt.Errorf("start the node: %w", err), own.Close())
	}
	if s.link != nil {
		_ = s.link.socket.Close() // that node has exited
	}
	link := &nodeLink{socket: own, ready: make(chan struct{})}
	go func() { // ends with the node
		if n, _ := own.Read(make([]byte, 1)); n > 0 {
			close(link.ready)
		}
	}()
	link.send(message{Handover: s.opts.Handover, Listeners: keys, Command: s.command.pid})
	s.link = link
	s.node.pid, s.node.running = pid, true
	return nil
}

// send fails only if the node has exited, which the supervisor finds out anyway.
func (l *nodeLink) send(m message) { _ = json.NewEncoder(l.socket).Encode(m) }

func (l *nodeLink) guard(command int) { l.send(message{Command: command}) }

func (l *nodeLink) stop() { l.send(message{Stop: true}) }

// Link is the node's end of the connection to its supervisor.
type Link struct {
	Handover
	socket *os.File
}

// Attach connects a node to the supervisor that has started it. It calls stop when the node must stop. If that is
// because the supervisor has been killed, it kills the command first.
func Attach(stop func()) (*Link, error) {
	var stat syscall.Stat_t
	if err := syscall.Fstat(linkFD, &stat); err != nil || stat.Mode&syscall.S_IFMT != syscall.S_IFSOCK {
		return nil, errors.New("only klatch run starts this command; to run a node by itself, use klatch serve")
	}
	// SIGTTOU would stop a node that logs to a terminal with the mode tostop.
	signal.Ignore(syscall.SIGINT, syscall.SIGTERM, syscall.SIGQUIT, syscall.SIGTTOU)
	socket := os.NewFile(linkFD, "supervisor")
	decoder := json.NewDecoder(socket)
	var latest message
	if err := decoder.Decode(&latest); err != nil {
		return nil, fmt.Errorf("read from klatch run: %w", err)
	}
	link := &Link{Handover: latest.Handover, socket: socket}
	link.Listeners = map[string]*os.File{}
	for i, key := range latest.Listeners {
		link.Listeners[key] = os.NewFile(uintptr(linkFD+1+i), key)
	}
	go func() { // ends with the link
		defer stop()
		for !latest.Stop {
			if err := decoder.Decode(&latest); err != nil {
				if latest.Command != 0 {
					killCommand(latest.Command)
				}
				return
			}
		}
	}()
	return link, nil
}

// Ready lets the command start. Later calls have no effect.
func (l *Link) Ready() {
	_, _ = l.socket.Write([]byte{1}) // if the supervisor is gone, the node is about to stop
}
