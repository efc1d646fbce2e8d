package upgrade

import (
	"context"
	"encoding/binary"
	"encoding/json"

	"objstore/internal/format"
	"objstore/internal/oerr"
	"objstore/internal/wire"
)

// report is the reply to wire.MethodVersion and wire.MethodRaiseFolders. Unknown fields are ignored, so that later
// versions can add some.
type report struct {
	Version string `json:"version"`
	Oldest  uint32 `json:"oldest"` // the range of format levels that the binary supports
	Newest  uint32 `json:"newest"`
	Folders uint32 `json:"folders"` // the highest format among the node's data folders
}

// decodeReport reads the outcome of a call. The first release has neither method and supports only level 1.
func decodeReport(reply []byte, err error) (report, error) {
	if oerr.Is(err, oerr.NotImplemented) {
		return report{Oldest: 1, Newest: 1, Folders: 1}, nil
	}
	if err != nil {
		return report{}, err
	}
	var r report
	if json.Unmarshal(reply, &r) != nil || r.Oldest == 0 || r.Oldest > r.Newest {
		return report{}, oerr.Errorf("upgrade.report", oerr.Internal, "invalid version report %.100q", reply)
	}
	return r, nil
}

func encodeLevel(level uint32) []byte { return binary.LittleEndian.AppendUint32(nil, level) }

// Serve registers the calls that other nodes make.
func (s *Service) Serve(handle func(wire.Method, wire.Role, wire.Handler)) {
	handle(wire.MethodVersion, wire.RoleNode, s.handleVersion)
	handle(wire.MethodRaiseFolders, wire.RoleNode, s.handleRaiseFolders)
}

func (s *Service) handleVersion(context.Context, wire.Peer, []byte) ([]byte, error) {
	return json.Marshal(report{Version: s.cfg.Version, Oldest: format.Oldest, Newest: format.Newest, Folders: s.cfg.FolderFormat()})
}

// handleRaiseFolders replies only after the folders are raised durably. Its errors are never NotImplemented, which
// would pass for the first release.
func (s *Service) handleRaiseFolders(ctx context.Context, peer wire.Peer, req []byte) ([]byte, error) {
	const op = "upgrade.raise_folders"
	if len(req) != 4 {
		return nil, oerr.Errorf(op, oerr.InvalidArgument, "request of %d bytes, expected 4", len(req))
	}
	level := binary.LittleEndian.Uint32(req)
	if level < format.Oldest || level > format.Newest {
		return nil, oerr.Errorf(op, oerr.InvalidArgument, "format level %d is not in the supported range %d to %d", level, format.Oldest, format.Newest)
	}
	if err := s.cfg.RaiseFolders(level); err != nil {
		return nil, oerr.Errorf(op, oerr.Internal, "cannot raise the format of its data folders: %w", err)
	}
	return s.handleVersion(ctx, peer, nil)
}
