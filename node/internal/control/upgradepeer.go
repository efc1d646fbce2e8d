package control

import (
	"context"
	"encoding/binary"
	"encoding/json"

	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/wire"
)

// versionReport is the reply to wire.MethodVersion and wire.MethodRaiseFolders. Unknown fields are ignored, so that later
// versions can add some.
type versionReport struct {
	Version string `json:"version"`
	Oldest  uint32 `json:"oldest"` // the range of format levels that the binary supports
	Newest  uint32 `json:"newest"`
	Folders uint32 `json:"folders"` // the highest format among the node's data folders
	tooOld  bool   // It is not part of the reply; see askVersion.
}

// askVersion asks a node what it runs. Releases 0.5 and 0.6 report the same levels, but only 0.6 knows leased queries.
func (s *Service) askVersion(ctx context.Context, id ident.Node) (versionReport, error) {
	r, err := decodeVersion(s.deps.Caller.Call(ctx, id, wire.MethodVersion, nil))
	if err == nil {
		_, refusal := s.deps.Caller.Call(ctx, id, wire.MethodQueryLeased, nil) // Any later release refuses it as malformed.
		r.tooOld = wire.UnknownMethod(refusal)
	}
	return r, err
}

// decodeVersion reads the outcome of a call. Release 0.1 has neither method and supports only level 1. It must still
// show as a blocker if the operator has left a node on it.
func decodeVersion(reply []byte, err error) (versionReport, error) {
	if oerr.Is(err, oerr.NotImplemented) {
		return versionReport{Oldest: 1, Newest: 1, Folders: 1}, nil
	}
	if err != nil {
		return versionReport{}, err
	}
	var r versionReport
	if json.Unmarshal(reply, &r) != nil || r.Oldest == 0 || r.Oldest > r.Newest {
		return versionReport{}, oerr.Errorf("upgrade.report", oerr.Internal, "invalid version report %.100q", reply)
	}
	return r, nil
}

func encodeLevel(level uint32) []byte { return binary.LittleEndian.AppendUint32(nil, level) }

// checkFolders, as the request of wire.MethodVersion, makes the call fail unless the node can write to its data folders.
const checkFolders = "check"

func (s *Service) handleVersion(ctx context.Context, _ wire.Peer, req []byte) ([]byte, error) {
	if string(req) == checkFolders {
		if err := s.deps.Drives.CheckWritable(ctx); err != nil {
			return nil, oerr.E("upgrade.check_folders", oerr.PreconditionFailed, err)
		}
	}
	return json.Marshal(versionReport{Version: s.deps.Version, Oldest: format.Oldest, Newest: format.Newest, Folders: s.deps.Drives.Format()})
}

// handleRaiseFolders replies only after the folders are raised durably. Its errors are never NotImplemented, which
// would pass for release 0.1.
func (s *Service) handleRaiseFolders(ctx context.Context, peer wire.Peer, req []byte) ([]byte, error) {
	const op = "upgrade.raise_folders"
	if len(req) != 4 {
		return nil, oerr.Errorf(op, oerr.InvalidArgument, "request of %d bytes, expected 4", len(req))
	}
	level := binary.LittleEndian.Uint32(req)
	if level < format.Oldest || level > format.Newest {
		return nil, oerr.Errorf(op, oerr.InvalidArgument, "format level %d is not in the supported range %d to %d", level, format.Oldest, format.Newest)
	}
	if err := s.deps.Drives.RaiseFormat(level); err != nil {
		return nil, oerr.Errorf(op, oerr.Internal, "cannot raise the format of its data folders: %w", err)
	}
	return s.handleVersion(ctx, peer, nil)
}
