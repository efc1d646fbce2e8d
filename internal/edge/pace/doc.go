// Package pace sends responses at the pace of their clients, with bounded memory in the process and
// in the kernel.
//
// A download that waits for its client holds no buffer, so it must be able to stop in the middle of
// a write. Linux also accepts up to 4 MiB for each socket, which makes 8 GiB for 2,000 slow
// downloads. A small fixed limit would instead cost fast downloads up to 70 % more CPU time for
// sending. So a slow client gets small limits, and a fast one an allowance from a shared budget.
//
// A response ends only when the kernel has sent what its allowance paid for. No idle connection
// therefore holds a part of the budget, and nothing needs a timer. Only the time spent waiting for
// the client counts towards its minimum rate.
//
// conn.go is the connection below TLS, which keeps what the socket refuses. writer.go decides how
// much it may keep, and how long a client may take. The package knows nothing of HTTP.
//
// Pacing has these limits:
//
//   - A client's reads show only when its kernel opens the receive window, which can take a
//     sixteenth of its receive buffer.
//   - Bytes that are sent but not acknowledged are bounded only by the congestion window and the
//     send buffer.
//   - The admin port's own responses, such as backups, are not paced. They keep the small low-water
//     mark, and pay its CPU time.
//   - A program that serves s3.New on its own listener gets blocking writes, which hold the
//     engine's buffers.
//
// A Writer belongs to one goroutine. A Conn is safe for concurrent use, with one Writer at a time.
package pace
