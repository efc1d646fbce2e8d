package tcp

import (
	"time"

	"objstore/internal/ident"
	"objstore/shard"
)

// WaitForWord has c wait so long for what became of a given-up writer's offers, before it abandons them.
func (c *Client) WaitForWord(d time.Duration) { c.word = d }

// WatchForAbortsAtOnce has s treat every pull behind a commit as a slow one.
func (s *Server) WatchForAbortsAtOnce() { s.abortWatchAfter = 0 }

// EncodeWrite returns a write as a client sends it: create frame, header of the data frame, data, commit frame.
func EncodeWrite(s shard.Spec, data []byte) [4][]byte {
	create := appendSpec(openFrame(nil), &s)
	sealFrame(create, 0, kindCreate, 0, 0)
	head := appendCRCs(openFrame(nil), shard.AppendCRCs(nil, s.Blob, s.Index, 0, data))
	sealFrame(head, 0, kindData, 0, len(data))
	commit := openFrame(nil)
	sealFrame(commit, 0, kindCommit, 0, 0)
	return [4][]byte{create, head, data, commit}
}

// EncodeAck returns an acknowledgement as a server sends it.
func EncodeAck(a shard.Ack) []byte {
	b := appendAck(openFrame(nil), a)
	sealFrame(b, 0, kindAck, 0, 0)
	return b
}

// Limits of small reads.
const (
	SmallPerPeer   = smallPerPeer
	SmallPerDrive  = smallPerDrive
	ServedPerDrive = servedPerDrive
)

// OpenSmallReads returns how many small reads node has not answered.
func (c *Client) OpenSmallReads(node ident.Node) int { return len(c.peer(node).smallSlots) }

// EncodeRead returns the request of a read.
func EncodeRead(r shard.ReadRequest) []byte { return appendRead(nil, &r) }
