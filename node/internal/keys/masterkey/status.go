package masterkey

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"objstore/admin"
	"objstore/cluster"
	"objstore/internal/base/parallel"
	"objstore/internal/keys/sse"
	"objstore/keys/kms"
	"objstore/metadata"
)

// evidence is what a status or a rotation has found out.
//
// Deleting a version that something needs loses objects. So a version is named as retirable only if
// a rotation replaced it, every member has its successor and has stored the keys that it wrapped
// before, and a count of all bucket keys after that found no use. Objects and open uploads depend
// on master keys only through bucket keys.
type evidence struct {
	nodes     survey
	settled   *cluster.View // as of before the members settled; nil if they were not asked
	unsettled []string      // problems
	keys      verdict
	buckets   census   // taken after the members settled
	neverUsed []string // lines above the last of the key file that the cluster has no record of; set by describe
}

// errReturned keeps a version from being named as retirable while objects are read with it again.
var errReturned = errors.New("it was given up, but works again; to keep it, run objstore admin kms rotate")

// KMSStatus implements server.KeyManager. Check values alone would miss a restored bucket that needs
// a retired version. So every node tries one bucket key of each version, and this node tries all:
// a key that was recreated in Vault reuses its version numbers.
func (s *Service) KMSStatus(ctx context.Context) (status admin.KMSStatus, _ error) {
	if err := s.checking.take(ctx); err != nil {
		return status, err
	}
	defer s.checking.release()
	v, err := s.deps.Source.Sync(ctx)
	if err != nil {
		return status, err
	}
	e := evidence{settled: v}
	var settling sync.WaitGroup
	settling.Go(func() { e.unsettled = s.settle(ctx, v) })
	broken := s.brokenKeys(ctx, v) // the survey reports those
	tried, err := s.eachKey(ctx, passTime, func(key metadata.BucketKey) bool {
		return v.MasterKeys[key.Name] != nil && broken[key.Name] == nil
	}, func(ctx context.Context, key metadata.BucketKey) error {
		if err := s.tryKey(ctx, key); err != nil || !kms.Abandoned(key.Wrapped) {
			return err
		}
		return errReturned
	})
	settling.Wait()
	if err != nil {
		return status, err
	}
	e.keys = s.judge(ctx, tried.failed)
	if e.buckets, err = s.countBuckets(ctx, e.keys.ignored); err != nil {
		return status, err
	}
	e.nodes = s.survey(ctx, v, e.buckets.samples)
	status, err = s.describe(ctx, &e)
	status.Untried = tried.left
	return status, err
}

func (s *Service) tryKey(ctx context.Context, key metadata.BucketKey) error {
	_, err := s.deps.Keyring.Unwrap(ctx, key.Name, key.Wrapped)
	return err
}

// brokenKeys returns why this node cannot use some of the listed keys at all.
func (s *Service) brokenKeys(ctx context.Context, v *cluster.View) map[string]error {
	ctx, cancel := context.WithTimeout(ctx, workTimeout)
	defer cancel()
	keys := slices.Collect(maps.Values(v.MasterKeys))
	errs := make([]error, len(keys))
	parallel.For(len(keys), concurrency, func(i int) { errs[i] = s.deps.Keyring.Check(ctx, keys[i]) })
	broken := map[string]error{}
	for i, err := range errs {
		if err != nil {
			broken[keys[i].Name] = err
		}
	}
	return broken
}

func (s *Service) describe(ctx context.Context, e *evidence) (admin.KMSStatus, error) {
	v, err := s.deps.Source.Sync(ctx)
	if err != nil {
		return admin.KMSStatus{}, err
	}
	names := slices.AppendSeq(slices.Collect(maps.Keys(e.buckets.uses)), maps.Keys(v.MasterKeys))
	names = slices.AppendSeq(names, maps.Keys(e.buckets.abandoned))
	problems := slices.Concat(e.nodes.problems, e.unsettled)
	slices.Sort(names)
	slices.Sort(problems)
	status := admin.KMSStatus{Keys: []admin.MasterKey{}, Problems: append(slices.Compact(problems), e.keys.problems...),
		Warnings: e.keys.warnings}
	for _, name := range slices.Compact(names) {
		key := admin.MasterKey{Name: name, Buckets: e.buckets.uses[name], Abandoned: e.buckets.abandoned[name]}
		if row := v.MasterKeys[name]; row != nil {
			key.Version, key.Newest = kms.Version([]byte(row.Check)), e.nodes.newest[name]
		}
		status.Keys = append(status.Keys, key)
	}
	lines, err := s.deps.Keyring.FileVersions()
	if err != nil {
		status.Problems = append(status.Problems, err.Error())
	}
	if !status.Rotated() || e.settled == nil {
		return status, nil
	}
	ctx, cancel := context.WithTimeout(ctx, workTimeout)
	defer cancel()
	parallel.For(len(status.Keys), concurrency, func(i int) {
		key := &status.Keys[i]
		// Vault disables all versions below a minimum, so the last one speaks for the others.
		if free := e.retirable(v.MasterKeys[key.Name], lines); len(free) > 0 && !s.deps.Keyring.DisabledInVault(ctx, key.Name, free[len(free)-1]) {
			key.Retirable = free
		}
	})
	for _, line := range lines {
		if line != lines[len(lines)-1] && !kms.Retired(v, line) && !e.buckets.uses.has(line) && !e.buckets.abandoned.has(line) {
			e.neverUsed = append(e.neverUsed, line)
		}
	}
	for _, line := range e.neverUsed {
		status.Warnings = append(status.Warnings, fmt.Sprintf("the key file has the unused version %s; only its last line can be a new key", line))
	}
	return status, nil
}

// retirable returns the former versions of a key that nothing needs. Every listed key must be rotated.
// It leaves out lines that are already deleted, which would pass for the result of a new rotation.
func (e *evidence) retirable(key *cluster.MasterKey, lines []string) (versions []string) {
	if key == nil {
		return nil
	}
	if before := e.settled.MasterKeys[key.Name]; before == nil || before.Check != key.Check {
		return nil // another rotation is running
	}
	for _, version := range key.Former {
		free := !kms.InFile(version) || (key.Name == sse.DefaultKeyName && slices.Contains(lines, version) && !e.buckets.uses.has(version))
		if free && version != kms.Version([]byte(key.Check)) {
			versions = append(versions, version)
		}
	}
	return versions
}
