package drives

import "context"

// EachFolder calls write in every usable folder, and never during another write of that folder's state files. It does not
// wait for a drive that hangs.
func (m *Manager) EachFolder(ctx context.Context, write func(dir string) error) error {
	return m.each(func(d *drive) error { return d.writeFile(ctx, func() error { return write(d.dir) }) })
}
