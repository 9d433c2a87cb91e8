// Package console implements a node's web console, which operators reach on the admin listener.
//
// Pages are rendered on the server with html/template. An open page is re-rendered four times a second and, if it has
// changed, pushed to the browser as a server-sent event. One small script, assets/console.js, patches the DOM, so pages
// need no scripts of their own and still work without JavaScript.
//
// The overview's verdict is also available as JSON (summary.go), for klatch status.
//
// # How to add a page
//
//  1. Write the template pages/NAME.html and define the page's content as "main". See pages/nodes.html for the CSS
//     classes, which are documented in assets/console.css. Template functions are in format.go. The
//     Content Security Policy forbids inline styles and scripts.
//  2. Write NAME.go with a method of request that returns the template's data, as nodes.go does. Anything it needs from
//     the local node is a field of [Options], set in server/host.go. For cluster-wide data, call reports.nodes, which
//     returns every node's report, and extend [agent.Report] if necessary. To query all nodes about one session, URL
//     or tenant, call [agent.SurveyAll].
//  3. Add the page to the pages table in routes.go, which drives the navigation and declares the required permission.
//  4. Add actions, such as ending a session, to the actions table in routes.go. The console asks for confirmation,
//     checks the scope and writes an audit log entry. Pages link to an action by path and query, as in
//     /nodes/drain?node=n2.
//
// Pages that browse data are declared with listPage and detailPage, and share browse.go and pages/browse.html. A list
// page calls request.list, fills in the rows and defines the template "rows". A detail page passes the record's values
// through request.reveal. The Documents pages are an example of both.
//
// If a page's data is expensive to load, set its static field: the page is then rendered once, without live updates.
package console
