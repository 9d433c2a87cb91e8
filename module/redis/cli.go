package redis

import (
	"github.com/spf13/cobra"

	"klatch/internal/cli"
	"klatch/internal/config"
)

// Commands implements cli.Commander.
func (*port) Commands(config.Schema) []*cobra.Command {
	parent := cli.Parent(&cobra.Command{
		Use:     "redis",
		Short:   "Migrate from Redis",
		Example: "  klatch redis import 127.0.0.1:6379",
	}, importCommand())
	return []*cobra.Command{parent}
}
