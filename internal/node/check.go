package node

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"slices"
	"syscall"

	"klatch/cluster"
	"klatch/internal/config"
	"klatch/internal/secret"
	"klatch/store"
	"klatch/store/embedding"
)

// Check validates the configuration and the files that it references, and returns an error listing everything that
// would prevent a node from starting. It has no side effects.
func Check(c *config.Config, servers Servers) error {
	_, keysErr := c.StoreKeys()
	secrets, secretErr := checkSecretFile(c)
	files := []error{checkStore(c), keysErr, secretErr}
	if secretErr == nil {
		files = append(files, checkEmbedded(c, secrets))
	}
	return config.Invalid(slices.Concat(c.Problems(), servers.Check(c), files)...)
}

// checkStore returns an error if the store's driver would refuse its path, user, password or certificates.
func checkStore(c *config.Config) error {
	password, err := c.ReadStorePassword()
	if err != nil {
		return err
	}
	connector, _ := store.Parse(c.Store) // Problems reports the error
	if checker, ok := connector.(store.OfflineChecker); ok {
		return checker.CheckOffline(store.OpenOptions{User: c.StoreUser, Password: store.FixedPassword(password)})
	}
	return nil
}

// checkEmbedded returns an error if the embedded store would refuse its directory.
func checkEmbedded(c *config.Config, secrets []secret.Secret) error {
	connector, _ := store.Parse(c.Store) // Problems reports the error
	embedded, ok := connector.(embedding.Connector)
	if !ok {
		return nil
	}
	address := cmp.Or(c.Advertise, c.Gossip)
	if bind, err := netip.ParseAddrPort(address); err != nil || bind.Addr().IsUnspecified() {
		address = "" // only the socket will tell
	}
	return embedded.CheckNode(&embedding.Peering{
		Node: c.Name, Address: address, Seeds: c.Join,
		Voters: c.StoreVoters, Bootstrap: c.StoreBootstrap, Secrets: func() []secret.Secret { return secrets },
	})
}

// checkSecretFile returns the cluster secrets, if their file exists. It returns an error if the node could neither load
// nor obtain them.
func checkSecretFile(c *config.Config) ([]secret.Secret, error) {
	if c.ClusterSecret != "" {
		return c.ClusterSecret.Load()
	}
	file, others := c.SecretPath(), c.Others()
	if file == "" {
		return nil, nil
	}
	secrets, err := file.Load()
	missing := errors.Is(err, fs.ErrNotExist)
	switch {
	case err == nil:
		err = cluster.CheckKeys(secret.GossipKeys(secrets))
	case missing && c.Peered() && len(others) == 0:
		dir, _ := c.StoreDir()
		err = fmt.Errorf("%s does not exist: bootstrap a cluster with klatch init %s, or join one with %s",
			file, dir, c.Ref("join"))
	case missing && !c.Peered() && len(others) > 0 && !slices.ContainsFunc(others, config.IsLoopback):
		err = missingSecret(file, others, "start the first one without "+c.Ref("join"))
	case missing: // the first node creates the file, and nodes on its host or with the embedded store wait for it
		err = nil
	case errors.Is(err, syscall.ENOTDIR): // the store reports a clearer error
		err = nil
	}
	if err != nil {
		return nil, fmt.Errorf("cluster secret: %w", err)
	}
	return secrets, nil
}
