package cli

import (
	"slices"
	"strings"

	"objstore/internal/config"
	"objstore/internal/fabric"
)

// assumedDrives is enough drives not to limit a derived pool.
const assumedDrives = 12

// configuredSystem returns this host with the settings that a node would take from the same environment.
func (e Env) configuredSystem() (fabric.System, fabric.Load, error) {
	// A fault in an unrelated setting must not stop the check.
	settings, err := config.Load(slices.DeleteFunc(slices.Clone(e.Environ), func(entry string) bool {
		name, _, _ := strings.Cut(entry, "=")
		return !strings.Contains(name, "_RDMA") && !strings.HasSuffix(name, "_BYTES")
	}))
	if err != nil {
		return fabric.System{}, nil, usage(err)
	}
	if e.Machine != nil {
		m, err := e.Machine(assumedDrives)
		if err != nil {
			return fabric.System{}, nil, failed(err)
		}
		m.MemlockBytes, settings.RDMAInternode = config.Unlimited, true // the state that the advice leads to
		settings = settings.Derive(m)
	}
	sys, load := e.System()
	sys.Settings = fabric.SettingsOf(settings)
	return sys, load, nil
}
