package cluster

import (
	"encoding/json"
	"slices"

	"objstore/internal/format"
	"objstore/internal/oerr"
)

// opLevels has every op that this binary knows, with the lowest cluster format level at which it may be proposed.
var opLevels = map[Op]uint32{
	OpInit: 1, OpAddNode: 1, OpUpdateNode: 1, OpAddDrive: 1, OpDriveState: 1, OpForm: 1, OpSetReplicas: 1,
	OpCreateBucket: 1, OpBucketState: 1, OpRemoveBucket: 1, OpAddToken: 1, OpSetSetting: 1,
	OpRaiseFormat:    1, // its proposer first makes sure that no member can run an older binary
	OpRetireReplicas: format.FreshReplicaIDs,
	OpStartMoves:     format.Moves, OpFinishMoves: format.Moves, OpCancelMoves: format.Moves, OpDriveMode: format.Moves, OpDriveHealth: format.Moves,
	OpSetRack: format.Moves, OpSetMaintenance: format.Moves, OpAddPGs: format.Moves, OpSetProfile: format.Moves,
	OpAddSources: format.Recovery, OpRestorePGs: format.Recovery,
	OpCreateUser: format.Identities, OpUpdateUser: format.Identities, OpDeleteUser: format.Identities,
	OpCreateGroup: format.Identities, OpUpdateGroup: format.Identities, OpDeleteGroup: format.Identities,
	OpCreateKey: format.Identities, OpUpdateKey: format.Identities, OpDeleteKey: format.Identities,
	OpPutPolicy: format.Identities, OpDeletePolicy: format.Identities,
	OpSetBucketPolicy: format.Identities, OpSetPublicAccessBlock: format.Identities, OpSetCORS: format.Identities,
	OpSetOwnership: format.Ownership, OpMarkEncrypted: format.Encryption, OpSetMasterKey: format.Encryption,
	OpPutProvider: format.WebIdentity, OpDeleteProvider: format.WebIdentity, OpPutRole: format.WebIdentity, OpDeleteRole: format.WebIdentity,
	OpRotateKeys: format.KeyRotation, OpResealKeys: format.KeyRotation,
	OpRetireProfile: format.Reencoding, OpReopenProfile: format.Reencoding, OpFinishRetirement: format.Reencoding,
	OpPutTarget: format.Targets, OpDeleteTarget: format.Targets,
}

// level returns the lowest cluster format level at which every member understands the command.
func (c *Command) level() uint32 {
	if c.IAM != nil && c.IAM.Key != nil && c.IAM.Key.Disabled {
		return format.DisabledKeys
	}
	if c.Target != nil {
		return format.Targets
	}
	if c.AbandonShards {
		return format.Reencoding
	}
	if (c.Drive != nil && c.Drive.hasFailedMount()) || slices.ContainsFunc(c.Drives, Drive.hasFailedMount) {
		return format.FailedMounts
	}
	if c.IAM != nil && c.IAM.Role.HasClaimPatterns() {
		return format.ClaimPatterns
	}
	if slices.ContainsFunc(c.PGs, func(p PG) bool { return p.State != PGOpen }) {
		return format.Reencoding
	}
	if c.KeyGeneration != 0 || c.KeyStep != "" || len(c.Resealed) > 0 || opLevels[c.Op] == format.KeyRotation {
		return format.KeyRotation
	}
	if c.MasterKey != nil || (c.IAM != nil && len(c.IAM.GrantKMSKeys)+len(c.IAM.RevokeKMSKeys) > 0) {
		return format.Encryption
	}
	if c.IAM != nil && (c.IAM.ByRoot || c.IAM.Limits != OwnerLimitsChange{}) {
		return format.OwnerLimits
	}
	if c.IAM != nil && c.IAM.WebIdentityChange != (WebIdentityChange{}) {
		return format.WebIdentity
	}
	hasGeneration := func(d Drive) bool { return d.Generation != 0 }
	if len(c.Retire) > 0 || (c.LastNode != 0 && c.Op != OpRaiseFormat) ||
		(c.Drive != nil && hasGeneration(*c.Drive)) || slices.ContainsFunc(c.Drives, hasGeneration) ||
		slices.ContainsFunc(c.Replicas, func(r Replica) bool { return r.Retired }) {
		return max(opLevels[c.Op], format.FreshReplicaIDs)
	}
	if c.Epoch != 0 || c.Mode != 0 || len(c.Moves)+len(c.Finished)+len(c.DriveIDs)+len(c.PGs) > 0 ||
		(c.Node != nil && (c.Node.Rack != "" || c.Node.Maintenance)) ||
		(c.Drive != nil && c.Drive.hasLayout()) || slices.ContainsFunc(c.Drives, Drive.hasLayout) {
		return max(opLevels[c.Op], format.Moves)
	}
	if c.CreateLocked {
		return max(opLevels[c.Op], format.Versioning)
	}
	if c.IAM != nil {
		return max(opLevels[c.Op], format.Identities)
	}
	return opLevels[c.Op]
}

// decodeEntry is DecodeCommand, except that an entry which only a newer binary understands is oerr.NotImplemented.
// Malformed entries stay oerr.InvalidArgument: every version refuses them alike.
func decodeEntry(data []byte) (*Command, error) {
	const op = "cluster.decode"
	cmd, err := DecodeCommand(data)
	switch {
	case err != nil && len(data) <= MaxCommandSize && json.Unmarshal(data, new(Command)) == nil:
		return nil, oerr.Errorf(op, oerr.NotImplemented, "%s: run the newer objstore", oerr.StripOps(oerr.Message(err)))
	case err != nil:
		return nil, err
	case opLevels[cmd.Op] == 0:
		return nil, oerr.Errorf(op, oerr.NotImplemented, "unknown group-0 command %s: run the newer objstore", quoteShort(string(cmd.Op)))
	case cmd.Format > format.Newest:
		return nil, newerFormat(op, "the command", cmd.Format)
	}
	return cmd, nil
}

func newerFormat(op, what string, level uint32) error {
	return oerr.Errorf(op, oerr.NotImplemented, "%s has format level %d, but this objstore supports only %d to %d: run the newer objstore",
		what, level, format.Oldest, format.Newest)
}

// CheckEntry reports whether the leader may propose an encoded command. It refuses what would stop a replica and what
// a member at the cluster's format level may not understand.
func (v *View) CheckEntry(data []byte) error {
	cmd, err := decodeEntry(data)
	if err != nil {
		return err
	}
	return v.Require(cmd.level(), "group-0 command "+string(cmd.Op))
}

// Require returns an oerr.NotImplemented error that names the feature and the fix if the cluster is below a format level.
func (v *View) Require(level uint32, feature string) error {
	if have := max(v.Format, format.Oldest); have < level {
		return oerr.Errorf("cluster.format", oerr.NotImplemented,
			"%s needs cluster format level %d, but the cluster is at level %d: upgrade every node, then run objstore admin upgrade finalize",
			feature, level, have)
	}
	return nil
}

// applyRaiseFormat raises the cluster's format level. A level that is already reached is a success.
func (s *State) applyRaiseFormat(cmd *Command) CommandResult {
	if cmd.Format < format.Oldest || cmd.Format > format.Newest {
		return refuse(oerr.InvalidArgument, "raise format: invalid level %d", cmd.Format)
	}
	h := s.head
	if cmd.Format <= h.Format {
		return CommandResult{}
	}
	if cmd.LastNode != 0 && cmd.LastNode != h.LastNode && (s.view.Recovery == nil || s.view.Recovery.LastNode != h.LastNode) { // a recovery skips numbers
		return refuse(oerr.PreconditionFailed, "raise format: node %d joined after the members were checked", h.LastNode)
	}
	if h.Format < format.FreshReplicaIDs && cmd.Format >= format.FreshReplicaIDs {
		// NoMeta marks the drives whose replica IDs may have left a group. A new generation makes them usable again.
		for _, id := range sortedKeys(s.view.Drives) {
			if d := *s.view.Drives[id]; d.NoMeta {
				d.NoMeta = false
				s.nextGeneration(d)
			}
		}
	}
	if h.Formed && h.Format < format.Moves && cmd.Format >= format.Moves {
		s.keepEmptyDrivesEmpty()
	}
	h.Format = cmd.Format
	s.setHead(h)
	return CommandResult{}
}

// checkJoinFormat refuses a node whose binary is too old. The member that admits it has checked too, but the level may
// have risen since.
func (s *State) checkJoinFormat(cmd *Command) CommandResult {
	if cmd.Format != 0 && cmd.Format < s.head.Format {
		return refuse(oerr.InvalidArgument, "add node: the cluster is at format level %d, but the node supports only up to %d: run the newer objstore", s.head.Format, cmd.Format)
	}
	return CommandResult{}
}
