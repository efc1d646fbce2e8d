package iamimport

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"objstore/admin"
)

const backupMarkerPrefix = "from-backup-"

// BackupOptions are the choices of ImportBackup.
type BackupOptions struct {
	DryRun bool
	// UsePolicies names policies of this cluster that stand in for the backup's of the same name.
	UsePolicies []string
	// AcceptBuckets has patterns of the buckets whose users are enabled although their rights differ here.
	AcceptBuckets []string
}

// backupImport is the source for a backup, and its planner.
type backupImport struct {
	applier
	backup     *Backup
	opts       BackupOptions
	from       *inventory              // the backup's identities
	returning  *inventory              // the same; it owns those that came from this cluster
	buckets    map[string]admin.Bucket // of this cluster
	masterKeys []string                // of this cluster
}

// ImportBackup creates or updates the identities of another cluster. It can be repeated, also after
// a failure or with a newer backup. The report is valid even with an error.
func ImportBackup(ctx context.Context, c *admin.Client, b *Backup, opts BackupOptions) (Report, error) {
	a := &backupImport{backup: b, opts: opts}
	a.applier = applier{plan: newPlan(), Report: new(Report), client: c, source: a, dryRun: opts.DryRun}
	a.accept = []string{"*"} // holdUsers compares every bucket's policy with the backup's
	if err := a.survey(ctx); err != nil {
		return Report{}, err
	}
	if err := a.check(); err != nil {
		return Report{}, fmt.Errorf("nothing was changed: %w", err)
	}
	a.build()
	a.putTime(ctx, b.time)
	err := a.run(ctx)
	report := *a.Report
	if err != nil || opts.DryRun {
		return report, err
	}
	// The ledger forgets what this run has revoked. If an operator gives it again, it is theirs.
	a.err = a.takeInventory(ctx)
	a.putLedger(ctx)
	return report, a.err
}

func (a *backupImport) takeInventory(ctx context.Context) error {
	all, err := a.client.Identities(ctx)
	a.have = newInventory(all, backupMarkerPrefix+digest(a.backup.view.ClusterID.String()))
	return err
}

// survey reads the state of both clusters.
func (a *backupImport) survey(ctx context.Context) error {
	info, err := a.client.Info(ctx)
	if err != nil {
		return err
	}
	if info.ClusterID == a.backup.view.ClusterID.String() {
		return errors.New("the backup is from this cluster, where an import would bring back removed users; " +
			"name the other cluster with --endpoint or --dir")
	}
	all, err := a.backup.identities(ctx)
	if err != nil {
		return err
	}
	a.from = newInventory(all, backupMarkerPrefix)
	a.returning = newInventory(all, backupMarkerPrefix+digest(info.ClusterID))
	list, err := a.client.BucketsWithPolicies(ctx)
	if err != nil {
		return fmt.Errorf("list the buckets and their policies: %w", err)
	}
	a.buckets = map[string]admin.Bucket{}
	for _, b := range list.Buckets {
		a.buckets[b.Name] = b
	}
	if slices.ContainsFunc(all.Users, func(u admin.User) bool { return len(u.KMSKeys) > 0 }) ||
		slices.ContainsFunc(all.Groups, func(g admin.UserGroup) bool { return len(g.KMSKeys) > 0 }) {
		status, err := a.client.KMSStatus(ctx)
		if err != nil {
			return fmt.Errorf("list the master keys: %w", err)
		}
		for _, k := range status.Keys {
			if k.Version != "" {
				a.masterKeys = append(a.masterKeys, k.Name)
			}
		}
	}
	return a.takeInventory(ctx)
}

func (a *backupImport) check() error {
	if err := a.checkTime(a.backup.time); err != nil {
		return err
	}
	for _, name := range a.opts.UsePolicies {
		if a.have.policies[fold(name)].Name == "" || a.from.policies[fold(name)].Name == "" {
			return fmt.Errorf("--use-policy: both this cluster and the backup must have a %s", subject("policy", name))
		}
	}
	if err := CheckAccepted(a.opts.AcceptBuckets, a.bucketNames()); err != nil {
		return err
	}
	for _, u := range a.have.users {
		if len(a.have.ledger) == 0 && a.have.ownsUser(u.Name) {
			return fmt.Errorf("the policy %s, which lists what was imported, is gone; "+
				"remove the imported users, or detach %s from them", a.have.pageName(0), a.have.marker)
		}
	}
	return nil
}

func (a *backupImport) noun() string { return "backup" }

func (a *backupImport) gave(holder, right string) bool { return a.have.lists(fact(holder, right)) }

// keyOrigin tells a key from an earlier one with the same ID and another secret.
func keyOrigin(k admin.Key) string {
	return fact(subject("access key", k.AccessKey), k.User, fmt.Sprint(k.Created.UnixMilli(), k.Expires.UnixMilli()))
}

// revokeKey never enables a key, because it cannot tell who has disabled it.
func (a *backupImport) revokeKey(ctx context.Context, u admin.User, k admin.Key) {
	about := subject("access key", k.AccessKey)
	original := a.from.keys[k.AccessKey]
	holder := a.users[original.User]
	planned := holder != nil && holder.hasKey(k.AccessKey)
	revoked := !planned || original.Disabled
	switch {
	case !a.have.ownsKey(k.AccessKey):
	case planned && (original.User != u.Name || !a.have.lists(keyOrigin(original))):
		a.mustChange(about, func() error { return a.client.DeleteKey(ctx, k.AccessKey) })
		a.deleted[k.AccessKey] = true
	case original.AccessKey == "": // disabled keys would use up the user's room for new ones
		a.mustChange(about, func() error { return a.client.DeleteKey(ctx, k.AccessKey) })
		a.noteUpdate(about, "it is", "removed")
	case revoked && !k.Disabled:
		a.mustChange(about, func() error { return a.client.SetKeyDisabled(ctx, k.AccessKey, true) })
		a.noteUpdate(about, "it is", "disabled")
	case !revoked && k.Disabled:
		a.note(about, "it is disabled here, and stays disabled")
	}
}

// Warnings returns what an import of the backup cannot know.
func (b *Backup) Warnings() []string {
	return []string{fmt.Sprintf("revocations after %s, when the backup was taken, are missing: those users, keys "+
		"and rights work here until you revoke them again; disable users and keys, because another import "+
		"brings back what you remove", b.time.Format(time.RFC3339))}
}
