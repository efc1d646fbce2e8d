package condition

import (
	"fmt"
	"slices"

	"objstore/admin"
	"objstore/cluster"
	"objstore/internal/ident"
)

// SettingReported has the value of cluster.SettingRecovery once a report of that recovery has found
// nothing that keeps it from being finished.
const SettingReported = "recovery_reported"

func (c *Cluster) awaitsReport() bool {
	return c.v.Recovering() && c.v.Setting[SettingReported] != c.v.Setting[cluster.SettingRecovery]
}

// recoverSteps points to the disaster recovery if a majority is missing and --forsake cannot help.
func (a *advisor) recoverSteps(outage *finding) []step {
	if outage.Kind == admin.KindNoQuorum && a.quorumUntrusted() {
		return a.recoverRemountedSteps()
	}
	broken := slices.DeleteFunc(sortedKeys(a.states), func(id ident.Drive) bool { return a.states[id].Metadata })
	if outage.Kind != admin.KindNoQuorum || a.survivor(broken) != 0 {
		return nil
	}
	return offer("Only if what is down is destroyed for good, restore the metadata from the survivors or a backup", "objstore recover --help")
}

// withRecovery puts an open recovery before the other faults. Its report comes first, because it can
// bring back shards that look lost. Its end comes last.
func (a *advisor) withRecovery(faults []finding) []finding {
	if !a.v.Recovering() {
		return faults
	}
	open := degraded(admin.KindRecovery, "cluster", "a disaster recovery is open, so nothing is deleted")
	switch {
	case a.withoutQuorum() > 0:
	case a.awaitsReport():
		open.Steps = offer("Run", "objstore admin recovery report")
	case !slices.ContainsFunc(faults, func(f finding) bool { return f.Kind != admin.KindLost }):
		open.Steps = a.finishSteps()
	}
	return append([]finding{open}, faults...)
}

// finishSteps ends a recovery. That waits for every drive that is not given up, even a drained one,
// because it may hold shards that the restored map does not know of.
func (a *advisor) finishSteps() []step {
	awaited := a.drivesWhere(func(id ident.Drive, _ admin.DriveInfo) bool {
		d := a.v.Drives[id]
		return !a.states[id].Readable && !d.Failed() && !a.v.GivenUp(d)
	})
	if len(awaited) > 0 {
		return offer("Before the recovery can end, bring back "+NameDrives(a.v, awaited[:1])+", or give it up",
			fmt.Sprint("objstore admin drive fence ", uint32(awaited[0])))
	}
	return offer("End the recovery, with the confirmation that its report printed", "objstore admin recovery finish --confirm CONFIRMATION")
}
