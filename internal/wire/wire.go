// Package wire is the one protocol between nodes: length-prefixed frames on TCP, under mutual TLS 1.3, many calls on
// one connection. Raft messages, metadata calls, control calls and (on connections of their own) shards use it.
// docs/formats/internode.md has the byte tables, docs/protocols.md#framing-between-nodes says why it is not gRPC.
//
// A method is authorised by the role in the peer's certificate before its handler runs. Every call has a deadline; it
// travels as remaining milliseconds, never as a clock time. Errors cross as an oerr.Kind and a text.
//
// It must not import anything above internal. Server and Client are safe for concurrent use.
//
//	wire.go     methods, roles, Handler, Caller
//	frame.go    the byte layout, errors on the wire
//	batch.go    BatchConn: many TLS records in one system call
//	outbox.go   the coalescing writer of a connection
//	server.go   listeners, handshakes, refusals; rpc.go serves calls on one connection
//	context.go  the context of a handler
//	limits.go   how many connections may be pending, and how many are reserved for RPCs
//	client.go   Client; link.go one connection to one peer; once.go a call without a Client (join)
//	fetch.go    calls that read bulk data, on a connection of their own
//	paths.go    Paths: how each peer is reached; conn.go dials on that path
//	retire.go   replaces all outgoing connections after a change of certificates
//	watch.go    chooses the path to one peer; probe.go the pings that it uses
//	loss.go     lost packets: how many, and whether only large ones
//	relay.go    a stream through a third member, both sides
//	unsent.go   calls that are known not to have reached anybody
//	unknown.go  calls of a method that the called node does not have
//	metrics.go  counters of both sides
package wire

import (
	"context"

	"objstore/internal/ident"
)

// Method numbers a call. Values are part of the wire format: append, never reuse.
// The numbers 8 and 14 are retired.
type Method uint16

const (
	MethodPing          Method = 1  // measures the round trip; with a payload, probes a path (probe.go)
	MethodRaft          Method = 2  // one-way: a batch of Raft messages (metadata/host)
	MethodSnapshot      Method = 3  // a chunk of a Raft snapshot (metadata/host)
	MethodPropose       Method = 4  // propose a command to a metadata group's leader (metadata/router)
	MethodQuery         Method = 5  // as MethodQueryAt, without the index; release 0.6 probes for a leader with it (metadata/router)
	MethodClusterExec   Method = 6  // propose a group-0 command at its leader (cluster)
	MethodClusterSync   Method = 7  // a group-0 ReadIndex: reply is the applied index to wait for (cluster)
	MethodShardTicket   Method = 9  // one-time ticket for a plaintext shard connection (shard/tcp, OBJ_SHARD_TLS=off)
	MethodDisown        Method = 10 // ask a gateway process whether it still holds a blob in flight (repair)
	MethodAdmin         Method = 11 // admin API fan-out between nodes (admin)
	MethodReplicaStatus Method = 12 // status of this node's Raft replicas (cluster controller)
	MethodReplicaChange Method = 13 // create or remove a Raft replica, change membership at the leader (cluster controller)
	MethodQueryAt       Method = 15 // a linearizable read at a metadata group's leader, and the index at which it was answered (metadata/router)
	MethodTraffic       Method = 16 // the called node's recent traffic (admin)
	MethodShardRead     Method = 17 // read up to 128 KiB of a shard, as a Fetch (shard/tcp)
	MethodQueryLeased   Method = 18 // as MethodQueryAt, and the leader lease may answer it (metadata/router)
	MethodRDMAHello     Method = 20 // make an RDMA connection: one side's queue pairs, reply the other's (shard/rdma)
	MethodRDMAReady     Method = 21 // that connection may be used now (shard/rdma)
	MethodSpeedRun      Method = 22 // measure the shard transport from the node that is called to another (shard/speed)
	MethodSpeedGrant    Method = 23 // grant or end a scratch shard in the called node's memory (shard/speed)
	MethodDirectPlace   Method = 24 // write pieces of a shard into a client's memory (shard/dc/direct)
	MethodDirectCancel  Method = 25 // one-way: stop what a transfer ordered by the method before (shard/dc/direct)
	MethodRDMARails     Method = 26 // list the called node's rails, for pairing (shard/rdma)
	MethodRDMAClosed    Method = 27 // one-way: an offer named a connection that the sender has closed (shard/rdma)
	MethodFabric        Method = 30 // a question of pfc-check to the called node (internal/fabric)

	MethodClusterRows Method = 34 // a copy of group 0's rows, for a node without a working replica

	MethodVersion      Method = 36 // the called node's version and supported format levels
	MethodRaiseFolders Method = 37 // raise the format of the called node's data folders, to finalize an upgrade

	MethodAddresses Method = 38 // exchange the addresses at which nodes currently listen

	MethodJoin Method = 40 // admit a node; open to a peer without a certificate (cluster/pki)

	MethodReadLeases Method = 44 // the blobs that the called gateway is still reading

	MethodRepairStatus Method = 45 // whether the called node is short of space, and whether it is scrubbing (repair)

	// Method 48 is retired.
	MethodMoveShards   Method = 46 // copy or rebuild shards onto the called node's drives (repair)
	MethodMoveProgress Method = 47 // the progress of moves in the groups that the called node leads (repair)
	MethodReencode     Method = 49 // replace blobs by blobs of the default profile; needs format.Reencoding (repair)
	MethodRepairShards Method = 51 // rebuild the shards of repair rows onto the called node's drives (repair)

	MethodAddDrive   Method = 52 // add a folder of the called node as a drive (admin)
	MethodNodeReport Method = 53 // the called node describes itself: admin.NodeReport as JSON (admin)
	MethodExportOpen Method = 54 // take a snapshot of a group that the called node leads, for a backup
	MethodExportRead Method = 55 // read the next rows of that snapshot, or release it

	MethodKeyProbe  Method = 56 // the called node tries every master key (masterkey)
	MethodKeySettle Method = 57 // wait until the called node has stored its new bucket keys (masterkey)

	MethodExcluded     Method = 58 // whether a disaster recovery has shut a node out; open to a peer without a certificate
	MethodRecover      Method = 59 // part of a request to objstore recover --wait; a running node does not have it
	MethodRecoverReply Method = 60 // part of the reply to that request

	MethodStanding Method = 62 // whether a node was removed, and the called node's advertised address; needs no certificate
	MethodStart    Method = 63 // which start of the caller the called node accepts, and a claim to replace it (membership)

	MethodKeyRotation Method = 72 // the called node saves the keys of a rotation's step, and reports them (keyrotation)

	MethodClientLoad Method = 74 // one-way: what the sender's clients ask of the receiver

	MethodOutliers Method = 76 // the caller's measurements; the reply lists the slow drives and nodes (outlier)

	MethodBacklogErrors Method = 80 // the last delivery errors of some buckets of a group that the called node leads (backlog)

	MethodTopRequests Method = 84 // the called node's busiest callers and slowest requests (traffic)

	MethodRDMAWitness Method = 86 // the called node opens DC targets, for the caller to test its ports (s3rdma)

	MethodClock Method = 88 // the called node's wall clock; only to and from release 0.6, whose probes lack it (probe.go)
)

// Role says what a peer's certificate allows.
type Role uint8

const (
	RoleNone Role = iota // no certificate: Join and Standing only
	RoleNode             // a member of this cluster
)

// Peer is who sent a request, from its certificate, never from the request itself.
type Peer struct {
	Node ident.Node
	Role Role
}

// Handler answers one call. req is owned by the wire package and valid only until the handler returns; the reply is
// handed over to the wire package. It runs on a goroutine of its own, at most ServerConfig.MaxConcurrent at a time for
// each connection; beyond that calls are answered Busy. ctx ends at the call's deadline or when the connection breaks.
//
// One-way messages are different: they run one after the other in the order they were sent, because Raft pays for
// reordering with probes. While their handler runs, nothing else is read from that connection (which carries one-way
// messages only), so it must not wait for anything; its ctx ends with the connection, its reply and error are dropped
// (errors are counted).
type Handler func(ctx context.Context, peer Peer, req []byte) (reply []byte, err error)

// Caller is how other packages reach a node; *Client implements it.
type Caller interface {
	// Call sends req to node and waits for the reply. ctx must have a deadline. req may be reused after return; the
	// reply belongs to the caller. Errors from the far handler come back with their oerr.Kind; a node that cannot be
	// reached, or a connection that broke before the reply, is Unavailable (the request may have been executed).
	Call(ctx context.Context, node ident.Node, m Method, req []byte) (reply []byte, err error)
	// Send queues a one-way message, without blocking; it is dropped when the bounded queue is full or the node is
	// not reachable, and reports whether it was queued. msg is handed over.
	Send(node ident.Node, m Method, msg []byte) bool
}
