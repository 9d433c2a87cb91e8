// Package quickstarts follows the README and the pages in docs/getting-started as a reader would. It takes their code
// blocks from the Markdown, and runs them in a shell against bin/klatch. Run it with make quickstarts.
//
// A test must account for every block of its page in order, by running it, saving it to a file or skipping it with a
// reason. A comment after a command is the output that the command must print.
package quickstarts
