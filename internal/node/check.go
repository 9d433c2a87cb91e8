package node

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"slices"
	"syscall"

	"go.uber.org/zap"

	"klatch/internal/secret"
	"klatch/internal/server/access"
)

// Check returns an error that names everything in the configuration that would keep a node from starting, with the files that it
// names. It changes nothing.
func (c *Config) Check() error { return refuse(append(c.problems(), c.fileProblems()...)) }

// conflicts returns an error for each pair of valid settings that cannot work together.
func (c *Config) conflicts() (all []error) {
	if l := c.ownListener(); l != nil {
		all = append(all, fmt.Errorf("--origin %s is the address of --%s of this node: name the server behind the proxy", c.Origin, l.key))
	}
	if c.peered() && c.Gossip == "" {
		all = append(all, errors.New("--store=cluster:DIR needs --gossip, because the nodes keep the data together: "+
			"name the nodes that hold the data in --join"))
	}
	if c.Gossip != "" && isLoopback(c.Gossip) && c.Advertise == "" {
		for _, seed := range c.Join {
			if address, err := netip.ParseAddrPort(seed); err == nil && !address.Addr().IsLoopback() {
				all = append(all, fmt.Errorf("--gossip %s cannot be reached by %s, which --join names: use --gossip %s", c.Gossip, seed, everywhere))
				break
			}
		}
	}
	return all
}

// ownListener returns the listener of this node that the setting origin names, or nil. Requests to the proxy would go in circles.
func (c *Config) ownListener() *binding {
	if c.Origin == nil {
		return nil
	}
	for _, l := range c.httpListeners() {
		host, port, _ := net.SplitHostPort(l.address) // an invalid address is a problem of its own
		ip := net.ParseIP(host)
		here := isLoopback(c.Origin.Host) && (host == "" || ip.IsUnspecified() || isLoopback(l.address))
		if port == c.Origin.Port() && port != "0" && l.key != "app" && (here || host == c.Origin.Hostname()) {
			return &l
		}
	}
	return nil
}

// fileProblems returns an error for each setting whose files cannot be used.
func (c *Config) fileProblems() []error {
	var files reloader
	var all []error
	if len(c.TLSCert) == len(c.TLSKey) { // else it is a problem already
		all = append(all, new(transport).watch(c, &files))
	}
	if c.APITokens != "" {
		all = append(all, files.add("api-tokens", func(texts [][]byte) error {
			tokens, err := access.ParseTokens(texts[0])
			if err != nil {
				return err
			}
			return access.NewGuard(zap.NewNop()).SetTokens(tokens)
		}, file{c.APITokens, secret.ReadFile}))
	}
	_, err := readStorePassword(c)
	all = append(all, err)
	_, err = c.StoreKeys()
	all = append(all, err)
	_, err = c.Changes.logins()
	all = append(all, err)
	if file := c.secretFile(); file != "" {
		_, err := file.Load()
		if others := c.others(); errors.Is(err, fs.ErrNotExist) && len(others) > 0 && !c.peered() && !slices.ContainsFunc(others, isLoopback) {
			err = missingSecret(file, others, "start the first one without --join")
		}
		// The first node makes the file, and others on its machine wait for it, as all nodes do that keep the data themselves. If its directory is a file, the store says so better.
		if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.ENOTDIR) {
			all = append(all, fmt.Errorf("the secret of the cluster: %w", err))
		}
	}
	return slices.DeleteFunc(all, func(err error) bool { return err == nil })
}
