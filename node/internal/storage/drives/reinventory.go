package drives

import (
	"slices"

	"objstore/node/internal/storage/folder"
)

// An inventory finds the shards that a drive lacks, and queues them for repair. folder.RefillFile
// exists from the request until the inventory has ended. A shard may go missing behind a running
// inventory, so only one that began after the newest request may remove the file or advance its
// position. drive.inventories numbers the requests for that purpose.

// RestartInventories gives every drive an inventory from the beginning, as a precaution. It does
// not wait: a drive that is closed, full or slow keeps the request until it can record it.
func (m *Manager) RestartInventories(reason string) {
	for _, d := range m.all() {
		d.doubt.Store(&reason)
	}
	m.Wake()
}

// InventoriesRecorded reports whether every usable drive has stored the requests of RestartInventories.
func (m *Manager) InventoriesRecorded() bool {
	return !slices.ContainsFunc(m.all(), func(d *drive) bool {
		s := d.snapshot()
		return d.doubt.Load() != nil && s.Lock != nil && s.broken() == nil
	})
}

// noteDoubt records a request of RestartInventories.
func (d *drive) noteDoubt() error {
	reason := d.doubt.Load()
	if reason == nil || !d.shardsOpen {
		return nil
	}
	if *reason == wasStalled && d.refilling { // a nightly stall must not keep a long inventory from ending
		return nil
	}
	if err := d.resetInventory(*reason, !d.refilling || d.precaution); err != nil {
		return err
	}
	d.publish() // Status must see the inventory before the doubt is gone
	d.doubt.CompareAndSwap(reason, nil)
	return nil
}

// requestInventory marks the drive as incomplete until an inventory has queued its missing shards for repair.
// One inventory answers all evidence of writes that were lost before the drive was opened.
func (d *drive) requestInventory(reason string) error {
	if d.inventoried || !d.shardsOpen {
		return nil
	}
	err := d.resetInventory(reason, false)
	d.inventoried = err == nil
	return err
}

// recheck requests an inventory that reads every shard, unless one has begun since the drive was opened.
func (d *drive) recheck(reason string) error {
	if d.rechecked {
		return nil
	}
	d.verifying = true
	err := d.resetInventory(reason, !d.refilling || d.precaution)
	d.rechecked = err == nil
	return err
}

func (d *drive) resetInventory(reason string, precaution bool) error {
	note := d.NewRefill()
	note.Precaution, note.Verify = precaution, d.verifying
	err := d.writeFile(d.ctx, func() error {
		err := folder.WriteState(d.dir, folder.RefillFile, note)
		if err == nil {
			d.inventories.Add(1)
		}
		return err
	})
	if err != nil {
		return err
	}
	d.refilling, d.precaution = true, precaution
	d.m.cfg.Log.Warn("a drive may have lost writes; checking it for missing shards", "drive", d.Drive, "reason", reason)
	return nil
}
