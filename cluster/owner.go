package cluster

import (
	"cmp"

	"objstore/internal/format"
	"objstore/internal/oerr"
)

// Every node keeps all buckets, bucket policies and CORS rules in memory, so their total is limited.
// A user who may create buckets could take all of it, and root could then not even add a Deny. From
// format.OwnerLimits on, each owner has a limit, and only root may use the last eighth of a total.
// A change that adds nothing is never refused, so an owner above a limit can clean up.
const (
	DefaultOwnerBuckets     = 1000
	DefaultOwnerAccessBytes = 1 << 20

	MaxUserBuckets     = MaxBuckets / 8 * 7
	MaxUserAccessBytes = MaxAccessBytes / 8 * 7
)

// OwnerLimits limit the buckets that a user has created. Zero is the default.
type OwnerLimits struct {
	Buckets     int64 `json:"buckets,omitempty"`
	AccessBytes int64 `json:"access_bytes,omitempty"` // of their policies and CORS rules together
	BucketQuota int64 `json:"bucket_quota,omitempty"` // bytes; each new bucket starts with it
}

// OwnerLimitsChange sets the OwnerLimits that are not nil.
type OwnerLimitsChange struct {
	Buckets     *int64 `json:"buckets,omitempty"`
	AccessBytes *int64 `json:"access_bytes,omitempty"`
	BucketQuota *int64 `json:"bucket_quota,omitempty"`
}

// OwnerUse is what counts toward OwnerLimits.
type OwnerUse struct{ Buckets, AccessBytes int64 }

// LimitsOf returns the limits of the owner with a canonical ID, with defaults filled in. Root and
// removed users have none.
func (v *View) LimitsOf(owner string) (limits OwnerLimits, ok bool) {
	u := v.UsersByID[owner]
	if u == nil || v.Format < format.OwnerLimits {
		return OwnerLimits{}, false
	}
	return OwnerLimits{cmp.Or(u.Limits.Buckets, DefaultOwnerBuckets),
		cmp.Or(u.Limits.AccessBytes, DefaultOwnerAccessBytes), u.Limits.BucketQuota}, true
}

// AccessBytes returns the size of all bucket policies and CORS rules.
func (v *View) AccessBytes() (total int64) {
	for _, use := range v.Owned {
		total += use.AccessBytes
	}
	return total
}

// charge adds to the use of a bucket's owner. It does nothing for nil.
func (s *State) charge(b *Bucket, buckets, accessBytes int) {
	if b == nil {
		return
	}
	s.own(partOwned)
	use := s.view.Owned[b.Owner]
	use.Buckets += int64(buckets)
	use.AccessBytes += int64(accessBytes)
	s.view.Owned[b.Owner] = use
	if use.Buckets == 0 {
		delete(s.view.Owned, b.Owner)
	}
}

func (l OwnerLimits) edit(c OwnerLimitsChange) (OwnerLimits, CommandResult) {
	l = OwnerLimits{*cmp.Or(c.Buckets, &l.Buckets), *cmp.Or(c.AccessBytes, &l.AccessBytes), *cmp.Or(c.BucketQuota, &l.BucketQuota)}
	if min(l.Buckets, l.AccessBytes, l.BucketQuota) < 0 || l.Buckets > MaxUserBuckets || l.AccessBytes > MaxUserAccessBytes {
		return l, refuse(oerr.InvalidArgument, "a user's limits must be positive, and at most %d buckets and %d MiB of policies",
			MaxUserBuckets, MaxUserAccessBytes>>20)
	}
	return l, CommandResult{}
}

// checkBucketRoom refuses another bucket for an owner.
func (s *State) checkBucketRoom(owner string) CommandResult {
	switch limits, limited := s.view.LimitsOf(owner); {
	case limited && s.view.Owned[owner].Buckets >= limits.Buckets:
		return refuse(oerr.TooManyBuckets, "user %s has reached its bucket limit of %d: delete a bucket, or ask an administrator to raise --max-buckets",
			s.view.UsersByID[owner].Name, limits.Buckets)
	case limited && len(s.view.Buckets) >= MaxUserBuckets:
		return refuse(oerr.TooManyBuckets, "the cluster has %d buckets, and only root may create more: delete unused ones", len(s.view.Buckets))
	}
	return CommandResult{}
}

// checkAccessRoom refuses a user's change that adds bytes to a bucket's policy or CORS rules.
func (s *State) checkAccessRoom(b *Bucket, c *IAMChange, growth int) CommandResult {
	switch limits, limited := s.view.LimitsOf(b.Owner); {
	case s.head.Format < format.OwnerLimits || c.ByRoot || growth <= 0:
	case limited && s.view.Owned[b.Owner].AccessBytes+int64(growth) > limits.AccessBytes:
		return refuse(oerr.LimitExceeded, "the policies and CORS rules of the buckets of user %s would exceed %d bytes: "+
			"delete some, or ask an administrator to raise --max-policy-bytes", s.view.UsersByID[b.Owner].Name, limits.AccessBytes)
	case s.accessBytes+growth > MaxUserAccessBytes:
		return refuse(oerr.LimitExceeded, "all bucket policies and CORS rules would exceed %d MiB, and only root may add more: delete unused ones",
			MaxUserAccessBytes>>20)
	}
	return CommandResult{}
}
