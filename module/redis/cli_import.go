package redis

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/gomodule/redigo/redis"
	"github.com/spf13/cobra"

	"klatch/internal/cli"
	"klatch/internal/secret"
	"klatch/module/redis/internal/redisimport"
)

// redisPasswordEnv is the environment variable for the Redis password, the same one that redis-cli uses.
const redisPasswordEnv = "REDISCLI_AUTH"

// importer holds the flags of klatch redis import.
type importer struct {
	to, tokenFile string
	passwordFile  string
	replace       bool
	tls           cli.TLSFiles
}

// source returns the URL of the Redis server at address, with its password.
func (i *importer) source(address string) (*url.URL, error) {
	password := os.Getenv(redisPasswordEnv)
	if i.passwordFile != "" {
		text, err := secret.ReadFile(i.passwordFile)
		if err != nil {
			return nil, fmt.Errorf("--password-file: %w", err)
		}
		password = strings.TrimRight(string(text), "\r\n")
	}
	source, err := parseRedis(address, password)
	if err != nil {
		return nil, cli.Usagef("%w", err)
	}
	return source, nil
}

func importCommand() *cobra.Command {
	var i importer
	cmd := &cobra.Command{
		Use:   "import HOST:PORT",
		Short: "Copy the keys of a running Redis to klatch",
		Long: `Copy the strings, hashes, sets, sorted sets and lists of a running Redis server to klatch, with their
TTLs. The source is not modified. Streams and the types of modules are skipped and reported.

Both addresses may be URLs, such as redis://user@host:6379/2 for database 2, or rediss://host for TLS. The Redis
password comes from the URL, --password-file or ` + redisPasswordEnv + `. A node with --api-tokens requires a token.

Existing keys are kept, so an interrupted import can be run again. With --replace, they are overwritten.`,
		Example: `  klatch redis import 127.0.0.1:6379
  klatch redis import rediss://app@redis.example:6380/0 --password-file redis.password ` +
			`--to rediss://web1:6380 --token-file shop.token`,
		Args: cli.Arguments(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return i.run(cmd.Context(), args[0], cmd.OutOrStdout(), cmd.ErrOrStderr())
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&i.to, "to", "127.0.0.1:6380", "Redis `address` of a node (klatch serve --redis)")
	flags.StringVar(&i.tokenFile, "token-file", "",
		"`file` with the token for the node (default: $"+cli.TokenFileEnv+")")
	flags.BoolVar(&i.replace, "replace", false, "overwrite existing keys")
	flags.StringVar(&i.passwordFile, "password-file", "",
		"`file` with the Redis password (default: $"+redisPasswordEnv+")")
	i.tls.AddFlags(flags)
	return cmd
}

func (i *importer) run(ctx context.Context, address string, out, report io.Writer) error {
	source, err := i.source(address)
	if err != nil {
		return err
	}
	token, err := cli.ReadToken(i.tokenFile)
	if err != nil {
		return err
	}
	target, err := parseRedis(i.to, token)
	if err != nil {
		return cli.Usagef("--to: %w", err)
	}
	if strings.Trim(target.Path, "/") == "" {
		target.Path = source.Path // keep the database number, so that applications only change the address
	}
	from, err := i.connect(ctx, source)
	if err != nil {
		return fmt.Errorf("connecting to Redis at %s: %w", source.Host, err)
	}
	defer from.Close()
	to, err := i.connect(ctx, target)
	if err != nil {
		return fmt.Errorf("connecting to klatch at %s: %w; start a node with klatch serve --redis %[1]s, "+
			"or name another by --to", target.Host, err)
	}
	defer to.Close()
	defer context.AfterFunc(ctx, func() { from.Close(); to.Close() })()

	all, err := redis.Int(from.Do("DBSIZE"))
	if err != nil {
		return fmt.Errorf("counting the keys of Redis: %w", err)
	}
	progress := cli.NewProgress(report, fmt.Sprintf("of %d keys read", all), 1)
	before := evictedKeys(to)
	result, err := redisimport.Copy(from, to, i.replace, progress)
	if ctx.Err() != nil {
		err = errors.New("interrupted: run the command again to resume")
	} else if evicted := evictedKeys(to) - before; evicted > 0 && err == nil {
		err = fmt.Errorf("klatch has evicted at least %d keys meanwhile: "+
			"to keep them all, raise redis.maxmemory and run the command again", evicted)
	}
	return errors.Join(printImport(out, result), err)
}

// evictedKeys returns the number of keys that a node has evicted, or zero if it does not reply.
func evictedKeys(node redis.Conn) (n int) {
	info, _ := redis.String(node.Do("INFO", "stats"))
	_, value, _ := strings.Cut(info, "evicted_keys:")
	_, _ = fmt.Sscan(value, &n)
	return n
}

// parseRedis parses a server address into a URL. It uses password unless the address includes one.
func parseRedis(address, password string) (*url.URL, error) {
	if !strings.Contains(address, "://") {
		address = "redis://" + address
	}
	u, err := url.Parse(address)
	if wrong, ok := errors.AsType[*url.Error](err); ok {
		err = wrong.Err // omit the URL, which may contain a password
	}
	if err == nil && (u.Host == "" || u.Scheme != "redis" && u.Scheme != "rediss") {
		err = errors.New("use HOST:PORT, redis://HOST:PORT/DATABASE, or rediss:// for TLS")
	}
	if err != nil {
		return nil, fmt.Errorf("invalid Redis address: %w", err)
	}
	if _, given := u.User.Password(); !given && password != "" {
		u.User = url.UserPassword(u.User.Username(), password)
	}
	return u, nil
}

func (i *importer) connect(ctx context.Context, server *url.URL) (redis.Conn, error) {
	config, err := i.tls.Config()
	if err != nil {
		return nil, err
	}
	return redis.DialURLContext(ctx, server.String(), redis.DialTLSConfig(config),
		redis.DialConnectTimeout(10*time.Second),
		redis.DialReadTimeout(time.Minute), redis.DialWriteTimeout(time.Minute))
}

func printImport(out io.Writer, r redisimport.Result) error {
	_, err := fmt.Fprintf(out, "%d keys copied\n", r.Copied)
	line := func(n int, what string) {
		if n > 0 && err == nil {
			_, err = fmt.Fprintf(out, "%d %s\n", n, what)
		}
	}
	line(r.Kept, "keys were in klatch already and stay as they are (--replace replaces them)")
	for _, kind := range slices.Sorted(maps.Keys(r.LeftOut)) {
		line(r.LeftOut[kind], "left out: klatch has no type "+kind)
	}
	line(r.TooLarge, "left out: larger than the node allows")
	return err
}
