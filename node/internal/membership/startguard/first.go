package startguard

import "objstore/node/internal/storage/folder"

// RecordFirst stores the claim of a process that has formatted the folders and exits without serving. The node's first run is
// then a restart in place, which waits for no other node.
func RecordFirst(cfg Config) error {
	cfg.First = true
	g, err := New(cfg)
	if err != nil {
		return err
	}
	for _, dir := range cfg.Dirs {
		if err := folder.WriteState(dir, folder.ClaimsFile, saved{Own: g.lastOwn()}); err != nil {
			return err
		}
	}
	return nil
}
