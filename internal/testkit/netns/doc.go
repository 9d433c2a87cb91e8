// Package netns gives tests Linux network namespaces, each with its own interfaces, addresses and firewall rules.
// It needs root and the ip command.
package netns
