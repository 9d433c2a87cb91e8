// Package console adds a web console for operators to a node's admin listener.
//
//	servers := server.New(server.Options{Modules: []server.Module{console.New()}})
//
// The console shows all members of the cluster, including those that run without this module.
//
// Pages are rendered on the server with html/template. An open page is re-rendered four times a second and, if it has
// changed, pushed to the browser as a server-sent event. One small script, assets/console.js, patches the DOM, so pages
// need no scripts of their own and still work without JavaScript. Every POST ends in a redirect; see result.go.
//
// To add a page, see pages.go.
package console
