// Package console is the web console of a node: pages for operators, on the admin address.
//
// The server makes each page with html/template. While a page is open, the server makes it again four times a second, and sends its new
// content if it has changed (server-sent events). One small script, assets/console.js, puts the changes in place. So a page needs no
// script of its own, and works without one.
//
// The overview also exists as JSON (summary.go), which klatch top draws in a terminal (top.go).
//
// # How to add a page
//
//  1. Write the template pages/NAME.html. It defines "main", the content of the page. Look at pages/nodes.html for the classes to use;
//     assets/console.css explains them. The functions for templates are in format.go and chart.go. The browser refuses styles and scripts
//     inside of a page.
//  2. Write NAME.go with a method of [Console] that returns the data of the template, as nodes.go does. What the page needs from the node
//     is a field of [Options], filled in internal/node/console.go. If all nodes have to answer, call look: it returns what each of them
//     reports about itself. Add a field to [inspect.Report] if something is missing there. To ask them about one session, URL or tenant,
//     call askAll.
//  3. List the page in the table of routes.go. The navigation shows it, and the table says which permission a visitor needs.
//  4. An action, such as ending a session, is an entry in the second table of routes.go. The console asks before it does something,
//     checks the scope, and logs who did it. A page links to an action by its path and a query, such as /nodes/drain?node=n2.
//
// A page whose data is expensive has the field still: it is made once, and not live.
package console
