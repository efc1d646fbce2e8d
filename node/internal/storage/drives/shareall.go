package drives

import (
	"context"
	"fmt"
)

// ShareAll is like Share, but also fails if no folder is open to store the file.
func (m *Manager) ShareAll(ctx context.Context, name string, value any) error {
	m.setShared(name, value)
	stored, err := m.store(ctx, name)
	if err == nil && !stored {
		return fmt.Errorf("no data folder could store %s", name)
	}
	return err
}
