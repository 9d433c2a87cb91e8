package main

import (
	"klatch/module/backup"
	"klatch/module/console"
	"klatch/module/proxy"
	"klatch/module/redis"
	"klatch/server"
)

// modules returns the modules of the binary. No other file imports one.
func modules() []server.Module {
	return []server.Module{
		console.New(),
		redis.New(),
		proxy.New(),
		backup.New(),
	}
}
