// Package rc moves bytes between staging memory of this node and memory that a client registered, over
// reliable connections that the client asked for: S3 over RDMA where the adapters have no DC transport. It owns the
// adapters' ports used for that (rails) and the queue pairs. It knows no token text, no HTTP, no access keys; it must not
// import s3. Deadlines, staging memory and errors are those of shard/dc.
//
// A Conn is one queue pair towards one client. It gives the client no right to anything here: its access flags are zero and
// it has no resources to answer READs. It carries one Transfer at a time, because the only way to stop posted work is to
// put the queue pair into ERR, and that ends the connection. A transfer that fails, a port that goes down and a device that
// reports a fatal error end connections; the client makes a new one.
//
// Nothing is posted without a permit of internal/edge/clientwait; when the permit or the context ends with work posted, the queue
// pair goes to ERR. When Transfer.Close has returned, nothing is posted any more. The last WRITE of a transfer carries the
// number of bytes as immediate data, so that the client learns from its own adapter that all of them are there.
//
// Everything exported is safe for concurrent use, except that one goroutine owns a Transfer.
//
//	config.go    Config and limits
//	device.go    an open device and its connections; shard/internal/clientport supervises it
//	fabric.go    Fabric: opening, connecting, closing, Stats
//	selftest.go  a port moves bytes to itself before it serves
//	conn.go      one connection: made, used, ended
//	path.go      which port a connection gets, and when it has to move
//	portprobe.go testing a client's port, at its request
//	transfer.go  Transfer as a reader and a writer of the window
//	dma.go       transfers to and from pool buffers, without staging
//	batch.go     one batch of work requests: posting, waiting, stopping
package rc
