// Package ui is the toolkit of the console's pages. A page reaches the cluster only through its [Call], which signs ordinary
// admin and S3 requests with the signed-in user's key.
//
//	site.go      sections, their templates and their static files
//	call.go      one browser request: rendering, redirects and errors
//	body.go      reading its body or form
//	memory.go    its part of the console's memory
//	backend.go   hands a signed request to the node's own handlers
//	s3.go        S3 requests
//	pager.go     the links between the pages of a list
//	format.go    the functions that templates may use
//
// layout.html frames every page, console.css has the shared styles, and console.js lists the data attributes that it acts on.
// A Site is safe for concurrent use. A Call belongs to its handler.
package ui
