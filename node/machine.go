package node

import (
	"context"

	"objstore/admin"
	"objstore/node/internal/health/nodereport"
)

// ReadMachine describes this machine as a node on it would, without starting one. It fails only if
// ctx ends or the kernel does not answer.
func ReadMachine(ctx context.Context) (*admin.MachineReport, error) {
	return new(nodereport.Machine).Read(ctx)
}
