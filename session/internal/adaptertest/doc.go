// Package adaptertest has the tests that the stores for scs and gorilla/sessions must both pass.
package adaptertest
