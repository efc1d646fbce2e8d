package masterkey

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"objstore/admin"
	"objstore/internal/keys/sse"
	"objstore/keys/kms"
	"objstore/metadata"
)

// RotateMasterKeys implements server.KeyManager.
//
//  1. Every member must have a key's version in use, and the same newest version.
//  2. Group 0 puts the newest version into use.
//  3. Every member finishes storing the bucket keys that it wrapped before step 2.
//  4. Each bucket key of another version is rewrapped.
//
// The invariant: every node can unwrap every bucket key at all times, because a version is used
// only after step 1. The wrapped keys record the progress, so a rotation is resumed by repeating it.
func (s *Service) RotateMasterKeys(ctx context.Context) (r admin.KMSRotation, _ error) {
	v, err := s.deps.Source.Sync(ctx)
	if err != nil {
		return r, err
	}
	e, advanced := evidence{nodes: s.survey(ctx, v, nil)}, false
	for name, newest := range e.nodes.newest {
		if key := v.MasterKeys[name]; key != nil && kms.Version([]byte(key.Check)) != newest {
			if err := s.deps.Keyring.Advance(ctx, key, newest); err != nil {
				return r, err
			}
			advanced = true
		}
	}
	if len(e.nodes.newest) > 0 {
		if v, err = s.deps.Source.Sync(ctx); err != nil {
			return r, err
		}
		e.settled, e.unsettled = v, s.settle(ctx, v)
		rewrapped, err := s.rewrap(ctx, e.nodes.newest)
		if err != nil {
			return r, err
		}
		r.Rewrapped = rewrapped.done
		r.More = rewrapped.left > 0
		e.keys = s.judge(ctx, rewrapped.failed)
	}
	if e.buckets, err = s.countBuckets(ctx, e.keys.ignored); err != nil {
		return r, err
	}
	if r.KMSStatus, err = s.describe(ctx, &e); err == nil && !advanced && r.Rewrapped == 0 && r.Rotated() {
		explainIdle(&r.KMSStatus, e.neverUsed)
	}
	return r, err
}

// explainIdle judges a rotation that found nothing to do. It may repeat one whose response was lost.
// Otherwise it must fail, because its operator is about to delete "the old key", which is in use.
func explainIdle(status *admin.KMSStatus, neverUsed []string) {
	if status.HasRetirable() && len(neverUsed) == 0 {
		status.Warnings = append(status.Warnings, "no new key was found; an earlier run completed the last rotation")
		return
	}
	advice := "rotate the key in Vault first"
	if len(neverUsed) > 0 {
		advice = fmt.Sprintf("if %s is the new line, move it to the end of every node's key file", strings.Join(neverUsed, " or "))
	} else if slices.ContainsFunc(status.Keys, func(k admin.MasterKey) bool { return kms.InFile(k.Version) }) {
		advice = "append a new line to the end of every node's key file"
	}
	status.Problems = []string{"no new key was found, so nothing was rotated: " + advice}
	for i := range status.Keys {
		status.Keys[i].Retirable = nil
	}
}

// rewrap brings bucket keys to the given versions, and takes back those that were given up if it can.
//
// All names share the lines of a key file, so deleting a line would make the removal of a name
// permanent. Its bucket keys are therefore rewrapped too. In Vault, each name has its own versions,
// and those of a removed one are left alone.
func (s *Service) rewrap(ctx context.Context, versions map[string]string) (*pass, error) {
	v, line := s.deps.Source.View(), versions[sse.DefaultKeyName]
	due := func(key metadata.BucketKey) bool {
		have, abandoned := kms.Version(key.Wrapped), kms.Abandoned(key.Wrapped)
		if v.MasterKeys[key.Name] == nil {
			return kms.InFile(line) && kms.InFile(have) && have != line && !abandoned
		}
		want, agreed := versions[key.Name]
		return agreed && (have != want || abandoned)
	}
	return s.eachKey(ctx, passTime, due, func(ctx context.Context, key metadata.BucketKey) error {
		if v.MasterKeys[key.Name] != nil {
			return s.deps.Buckets.RewrapBucketKey(ctx, key)
		}
		wrapped, err := s.deps.Keyring.RewrapRemoved(ctx, key.Name, key.Wrapped)
		if err != nil {
			return err
		}
		return s.deps.Buckets.SetWrapping(ctx, key, wrapped)
	})
}
