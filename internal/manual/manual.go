// Package manual gives access to the files of the directory docs, without making them public API. As with time/tzdata,
// a blank import of klatch/docs supplies the data.
package manual

import "embed"

var files embed.FS

// Register supplies the files. Only the init function of package docs calls it.
func Register(embedded embed.FS) { files = embedded }

// ReadFile returns a file by its path, such as reference/http-api.md.
func ReadFile(name string) ([]byte, error) { return files.ReadFile(name) }
