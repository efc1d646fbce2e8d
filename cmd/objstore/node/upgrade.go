package node

import (
	"sync"

	"objstore/cluster"
	"objstore/cmd/objstore/internal/upgrade"
)

// newUpgrade wires the upgrade service to this node's folders.
func (n *node) newUpgrade() *upgrade.Service {
	var raising sync.Mutex
	return upgrade.New(upgrade.Config{Version: n.cfg.Version, Source: n.group0, Caller: n.client,
		RaiseFolders: func(level uint32) error {
			raising.Lock()
			defer raising.Unlock()
			for _, d := range n.folders.drives {
				_, id, err := cluster.CheckFolder(d.dir)
				if err == nil && id.Format < level {
					id.Format = level
					err = cluster.WriteIdentity(d.dir, id)
				}
				if err != nil {
					return err
				}
			}
			return nil
		},
		FolderFormat: func() (level uint32) {
			for _, d := range n.folders.drives {
				if _, id, err := cluster.CheckFolder(d.dir); err == nil {
					level = max(level, id.Format)
				}
			}
			return level
		}})
}
