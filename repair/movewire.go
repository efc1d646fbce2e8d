package repair

import (
	"encoding/binary"
	"encoding/json"
	"time"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
)

// Layout of a wire.MethodMoveShards request (docs/formats/internode.md).
const (
	moveVersion    = 1
	moveHeadBytes  = 7  // version, group, count
	moveShardBytes = 10 // slot, flags, epoch
	flagGarbage    = 1

	maxBatchShards = 256
)

// moveShard is one shard of a move.
type moveShard struct {
	metadata.BlobRef
	slot    uint8
	epoch   uint64    // of the move
	garbage bool      // the blob is deleted but may have a reader
	tries   int       // that failed; known only to the leader
	busy    time.Time // when the leader first heard that it has another writer
}

func (s *moveShard) move() moveID { return moveID{PG: s.Blob.PG, Slot: s.slot, Epoch: s.epoch} }

func (s *moveShard) length() int64 { return shardLength(&s.Blob) }

// shardLength is 0 for a malformed blob.
func shardLength(b *metadata.Blob) int64 {
	geo, err := geometry(b)
	if err != nil {
		return 0
	}
	return geo.ShardLen()
}

func encodeMoveRequest(group ident.Group, shards []moveShard) []byte {
	b := binary.LittleEndian.AppendUint32([]byte{moveVersion}, uint32(group))
	b = binary.LittleEndian.AppendUint16(b, uint16(len(shards)))
	blobs := make([]metadata.BlobRef, len(shards))
	for i := range shards {
		var flags byte
		if shards[i].garbage {
			flags = flagGarbage
		}
		b = binary.LittleEndian.AppendUint64(append(b, shards[i].slot, flags), shards[i].epoch)
		blobs[i] = shards[i].BlobRef
	}
	return (&metadata.Answer{Blobs: blobs}).Append(b)
}

func decodeMoveRequest(b []byte) (ident.Group, []moveShard, error) {
	invalid := func(format string, args ...any) (ident.Group, []moveShard, error) {
		return 0, nil, oerr.Errorf("repair.move", oerr.InvalidArgument, format, args...)
	}
	if len(b) < moveHeadBytes || b[0] != moveVersion {
		return invalid("the request is too short or not of version %d", moveVersion)
	}
	group, n := ident.Group(binary.LittleEndian.Uint32(b[1:])), int(binary.LittleEndian.Uint16(b[5:]))
	if b = b[moveHeadBytes:]; n > maxBatchShards || len(b) < n*moveShardBytes {
		return invalid("%d shards in %d bytes", n, len(b))
	}
	a, err := metadata.DecodeAnswer(b[n*moveShardBytes:])
	if err != nil {
		return 0, nil, err
	}
	if len(a.Blobs) != n {
		return invalid("%d blobs for %d shards", len(a.Blobs), n)
	}
	shards := make([]moveShard, n)
	for i := range shards {
		item, blob := b[i*moveShardBytes:], &a.Blobs[i].Blob
		if item[1]&^flagGarbage != 0 || len(blob.Digests) != int(blob.K)+int(blob.M) || int(item[0]) >= len(blob.Digests) {
			return invalid("shard %d of the request is malformed", i)
		}
		shards[i] = moveShard{BlobRef: a.Blobs[i], slot: item[0], garbage: item[1] != 0, epoch: binary.LittleEndian.Uint64(item[2:])}
	}
	return group, shards, nil
}

// shardState is what became of one shard of a request. Values are part of the wire format.
type shardState uint8

const (
	shardLater   shardState = iota // not tried: the target had no time for it
	shardMoved                     // it is on the target, or its blob is deleted
	shardLost                      // it has no copy and can never be rebuilt
	shardFailed                    // it could not be moved now
	shardRefused                   // the target can take no shard of this move now
	shardBusy                      // repair or a PUT is writing it on the target
)

type shardResult struct {
	State shardState `json:"state"`
	Why   string     `json:"why,omitempty"`

	// The drive that has the shard of a repair row.
	Drive       ident.Drive       `json:"drive,omitempty"`
	Incarnation ident.Incarnation `json:"incarnation,omitempty"`
}

type moveReply struct {
	Results []shardResult `json:"results"`
	Unclean []ident.Drive `json:"unclean,omitempty"` // sources that may still have old copies
}

func decodeMoveReply(b []byte, shards int) (moveReply, error) {
	var reply moveReply
	if err := json.Unmarshal(b, &reply); err != nil {
		return moveReply{}, oerr.E("repair.move", oerr.InvalidArgument, err)
	}
	if len(reply.Results) != shards {
		return moveReply{}, oerr.Errorf("repair.move", oerr.InvalidArgument, "%d results for %d shards", len(reply.Results), shards)
	}
	return reply, nil
}
