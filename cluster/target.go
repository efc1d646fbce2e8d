package cluster

import (
	"slices"

	"objstore/internal/edge/arn"
	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// The commands for targets. Both take Command.Target.
const (
	// OpPutTarget replaces the target that is still at Target.Revision, or adds one if that is zero.
	OpPutTarget    Op = "put_target"
	OpDeleteTarget Op = "delete_target" // by Target.Name
)

// Limits of targets. Apply enforces them.
const (
	MaxTargets           = 256
	MaxTargetUsers       = 256
	MaxTargetTextBytes   = 1 << 10 // each of URL, region and subject
	MaxTargetCABytes     = 32 << 10
	MaxTargetSealedBytes = 12 << 10
)

// Target is a service outside the cluster that receives replicas or notifications.
//
// If a bucket's rule could hold an address, every bucket owner could make the nodes call any host
// on their network. So only administrators register addresses, and rules name them by ARN.
//
// Invariant: only Sealed holds secrets. Every other field may be shown and logged.
type Target struct {
	Name string   `json:"name"`
	Kind arn.Kind `json:"kind"`
	// Incarnation is new when the target is added, and when its URL changes. What was copied to an
	// earlier incarnation says nothing about this one.
	Incarnation ident.ID `json:"incarnation,omitzero"`
	Revision    ident.ID `json:"revision,omitzero"` // new with every change

	// URL has only scheme, host and port. A webhook's path and query may be secret, and are in Sealed.
	URL         string `json:"url,omitempty"`
	Region      string `json:"region,omitempty"`        // S3
	BytesPerSec int64  `json:"bytes_per_sec,omitempty"` // S3; 0 is no limit
	Subject     string `json:"subject,omitempty"`       // NATS
	CA          Bytes  `json:"ca,omitempty"`            // PEM; replaces the system's roots
	// Users are the canonical IDs of those who may use the target besides administrators. A later
	// user of the same name has another ID, and so inherits nothing.
	Users []string `json:"users,omitempty"`

	Sealed Bytes `json:"sealed,omitempty"` // from Seal; empty if a recovery could not open it
	// SecretID is new with each secret, and stays when that is resealed.
	SecretID ident.ID `json:"secret_id,omitzero"`
	// CreatedUnder and SealedUnder are as in Credential.
	CreatedUnder uint32 `json:"created_under,omitempty"`
	SealedUnder  uint32 `json:"sealed_under,omitempty"`
}

// ARN returns the name by which buckets refer to the target.
func (t *Target) ARN() string { return arn.Format(t.Name, t.Kind) }

// Target returns the target with a name in any case, or a NoSuchEntity error.
func (v *View) Target(name string) (*Target, error) {
	if t := v.Targets[FoldName(name)]; t != nil {
		return t, nil
	}
	return nil, oerr.Errorf("cluster.target", oerr.NoSuchEntity, "there is no target %s: see objstore admin target list", quoteShort(name))
}

// CheckTarget returns the error with which apply would refuse OpPutTarget in this view.
func (v *View) CheckTarget(t *Target) error { return v.checkTarget(t).Err() }

func (v *View) checkTarget(t *Target) CommandResult {
	old := v.Targets[t.Name]
	switch {
	case checkName("target", t.Name).Code != 0 || t.Name != FoldName(t.Name) || !onlyAlnumOr(t.Name, "_.-"):
		return refuse(oerr.InvalidArgument, "invalid target name: use 1 to %d lower-case letters, digits and _.- and start with a letter or digit", MaxNameLen)
	case old != nil && t.Revision.IsZero():
		return refuse(oerr.Conflict, "target %s already exists: change it with objstore admin target set", t.Name)
	case !t.Revision.IsZero() && (old == nil || old.Revision != t.Revision):
		return refuse(oerr.Conflict, "target %s was changed or removed meanwhile: try again", t.Name)
	case old != nil && old.Kind != t.Kind:
		return refuse(oerr.InvalidArgument, "target %s is of kind %s, which cannot change: add another target", t.Name, old.Kind)
	case old == nil && len(v.Targets) >= MaxTargets:
		return tooMany("targets", MaxTargets)
	case !t.Kind.Valid() || t.URL == "" || t.Sealed == "":
		return refuse(oerr.InvalidArgument, "a target needs a kind, a URL and a sealed secret")
	case t.BytesPerSec < 0:
		return refuse(oerr.InvalidArgument, "a target's rate cannot be negative")
	case max(len(t.URL), len(t.Region), len(t.Subject)) > MaxTargetTextBytes:
		return refuse(oerr.InvalidArgument, "a target's address, region and subject may have at most %d bytes each", MaxTargetTextBytes)
	case len(t.CA) > MaxTargetCABytes:
		return refuse(oerr.InvalidArgument, "a target's CA may have at most %d KiB: pass only the certificates that it needs", MaxTargetCABytes>>10)
	case len(t.Sealed) > MaxTargetSealedBytes:
		return refuse(oerr.InvalidArgument, "a target's credentials and path may have at most %d KiB together", MaxTargetSealedBytes>>10)
	case len(t.Users) > MaxTargetUsers:
		return tooMany("users of one target", MaxTargetUsers)
	}
	return CommandResult{}
}

func (s *State) applyTarget(cmd *Command) CommandResult {
	switch {
	case s.head.Format < format.Targets:
		return refuse(oerr.NotImplemented, "%s needs cluster format level %d", cmd.Op, format.Targets)
	case cmd.Target == nil:
		return refuse(oerr.InvalidArgument, "%s: no arguments", cmd.Op)
	case cmd.Op == OpDeleteTarget:
		return s.applyDeleteTarget(cmd.Target.Name)
	}
	t := *cmd.Target
	if res := s.view.checkTarget(&t); res.Code != 0 {
		return res
	}
	if res := s.checkSealGeneration(t.SealedUnder); res.Code != 0 {
		return res
	}
	t.Incarnation, t.Revision = cmd.RequestID, cmd.RequestID
	if old := s.view.Targets[t.Name]; old != nil && old.URL == t.URL {
		t.Incarnation = old.Incarnation
	}
	t.Users = nil
	for _, id := range cmd.Target.Users {
		if s.view.UsersByID[id] != nil && !slices.Contains(t.Users, id) {
			t.Users = append(t.Users, id)
		}
	}
	s.putTarget(&t)
	return CommandResult{}
}

func (s *State) applyDeleteTarget(name string) CommandResult {
	if s.view.Targets[name] == nil {
		return noSuchEntity("target", name)
	}
	s.own(partTargets)
	delete(s.view.Targets, name)
	s.del(textKey(rowTarget, name))
	return CommandResult{}
}

func (s *State) putTarget(t *Target) {
	s.own(partTargets)
	s.view.Targets[t.Name] = t
	s.put(textKey(rowTarget, t.Name), t)
}
