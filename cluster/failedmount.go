package cluster

import "objstore/internal/oerr"

// hasFailedMount reports whether a field is set that needs format.FailedMounts.
func (d Drive) hasFailedMount() bool { return d.FailedMount != "" }

// refuseLift answers a node that would lift the operator's fence, or that of a later failure.
func refuseLift(d *Drive) CommandResult {
	return refuse(oerr.PreconditionFailed, "drive state: drive %d is not fenced for this failure", d.ID)
}
