package main

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"klatch/cmd/klatch/internal/redischeck"
	"klatch/internal/sys/terminal"
)

// redisCheck holds the flags of klatch redis check.
type redisCheck struct {
	redisClient
	sample int
}

func newRedisCheck() *cobra.Command {
	var c redisCheck
	cmd := &cobra.Command{
		Use:   "check HOST:PORT",
		Short: "Check whether klatch can replace a running Redis",
		Long: `Check whether klatch supports the commands that a Redis server has executed since it started, and the
types and sizes of a sample of its keys. The check only reads, and needs no node. It exits with 1 if it finds an
obstacle.

The address may be a URL, such as redis://user@host:6379, or rediss://host for TLS. The password comes from the URL,
--password-file or ` + redisPasswordEnv + `.`,
		Example: `  klatch redis check 127.0.0.1:6379
  klatch redis check rediss://app@redis.example:6380 --password-file redis.password --sample 100000`,
		Args: arguments(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error { return c.run(cmd.Context(), args[0], cmd.OutOrStdout()) },
	}
	cmd.Flags().IntVar(&c.sample, "sample", 10_000, "approximate `number` of keys to inspect")
	c.addFlags(cmd.Flags())
	return cmd
}

func (c *redisCheck) run(ctx context.Context, address string, out io.Writer) error {
	if c.sample < 1 {
		return usagef("--sample must be at least 1")
	}
	source, err := c.source(address)
	if err != nil {
		return err
	}
	conn, err := c.connect(ctx, source)
	if err != nil {
		return fmt.Errorf("connecting to Redis at %s: %w", source.Host, err)
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	report, err := redischeck.Check(conn, c.sample)
	if err != nil {
		return err
	}
	var lines []terminal.Line
	for _, note := range report.Notes {
		lines = append(lines, terminal.Line{Text: note + "."})
	}
	if report.Obstacles == nil {
		lines = append(lines, terminal.Line{Text: "klatch supports all of these commands and keys."})
	} else {
		lines = append(lines, terminal.Line{Text: "Obstacles:"})
		err = errors.New("klatch may not be able to replace this Redis; see the obstacles above")
	}
	for _, obstacle := range report.Obstacles {
		lines = append(lines, terminal.Line{Text: "  " + obstacle})
	}
	return errors.Join(terminal.New(out).Print(lines...), err)
}
