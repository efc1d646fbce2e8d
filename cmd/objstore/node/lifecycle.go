package node

import "context"

// startLifecycle starts the background task that counts bucket usage and applies lifecycle rules.
func (p *process) startLifecycle(ctx context.Context, ports *ports, s *storage) error { return nil }
