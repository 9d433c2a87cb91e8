// Package docs checks the manual against real nodes: the quick starts, the OpenAPI specification, and the results in
// docs/modules/http-cache.md.
//
// The tests of the README and the quick starts follow them as a reader would. They take the code blocks from the
// Markdown, and run them in a shell against bin/klatch. A test must account for every block of its quick start in
// order, by running it, saving it to a file or skipping it with a reason. A comment after a command is the output that
// the command must print.
package docs
