// Package httpserver runs a node's S3 and admin ports.
//
// Listen binds the ports before the node writes anything, Start serves them, and Shutdown drains them. Call these from one
// goroutine.
//
// server.go builds the handlers, behind the decision on who sent each request (internal/edge/forwarded).
// auth.go looks up access keys, certificate.go reloads the TLS certificate, failurelog.go
// limits the log of failed and slow requests, listener.go shares a port's connections among clients, headerlimit.go
// bounds their headers, and linger.go prepares their sockets for internal/edge/pace and closes them.
package httpserver
