package node

import (
	"errors"

	"objstore/node/internal/storage/folder"
)

// IsExpelled reports whether Run returned err because the cluster has removed this node, or a disaster
// recovery has declared it lost. No later start on the same data folders can succeed.
func IsExpelled(err error) bool { return errors.As(err, new(*folder.ExpelledError)) }
