package secret

import "io/fs"

// exposed reports false. Windows controls access with ACLs, which klatch does not inspect; the mode of every writable
// file is 0666.
func exposed(fs.FileInfo) bool { return false }
