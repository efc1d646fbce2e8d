// Package pace sends responses at the pace of their clients, with bounded memory in the process and
// in the kernel (docs/decisions/0042-paced-responses.md).
//
// conn.go is the connection below TLS, which keeps what the socket refuses. writer.go decides how
// much it may keep, and how long a client may take. The package knows nothing of HTTP.
//
// A Writer belongs to one goroutine. A Conn is safe for concurrent use, with one Writer at a time.
package pace
