package iamimport

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"objstore/admin"
	"objstore/internal/oerr"
)

// applier brings the cluster to a plan.
//
// That takes many commands, and a mixture of old and new may allow more than either: a Deny moves
// from one policy to another, or an old secret meets a wider policy. So it first disables each
// imported user that a change touches, then writes policies, groups and keys, and last sets a user's
// rights and enables it in one command. Wherever it stops, an enabled user has all of its old rights
// and keys, or the new ones. A user stays disabled or absent if one of its policies was refused.
type applier struct {
	plan
	*Report
	client *admin.Client
	source source
	have   *inventory
	dryRun bool
	accept []string // patterns of the buckets whose policies may already name a new user

	repeat    bool            // an earlier import has run
	suspended map[string]bool // users that this run has disabled
	deleted   map[string]bool // access keys
	err       error           // the first failure, after which nothing is sent
}

// source is what differs between the imports of MinIO's archive and of a backup.
type source interface {
	noun() string
	// gave reports whether a right of an imported user or group came from an import. Both are subjects.
	gave(holder, right string) bool
	// revokeKey disables or deletes a key of an imported user, if it is outdated.
	revokeKey(ctx context.Context, u admin.User, k admin.Key)
	// holdUsers marks the planned users as disabled that must not work here yet. It follows findChanges.
	holdUsers()
}

// change makes one change, and reports whether it took effect. A refusal becomes a note.
func (a *applier) change(about string, send func() error) bool {
	if a.err != nil {
		return false
	}
	var err error
	if !a.dryRun {
		err = send()
	}
	switch {
	case err == nil:
		a.Changes++
	case oerr.Is(err, oerr.InvalidArgument), oerr.Is(err, oerr.Conflict):
		a.refused[about] = true
		a.Notes = append(a.Notes, skipped(about, err))
	default:
		a.err = fmt.Errorf("import %s: %w", about, err)
	}
	return err == nil
}

// mustChange is change for a step that the safety of later ones depends on.
func (a *applier) mustChange(about string, send func() error) {
	if !a.change(about, send) && a.err == nil {
		a.err = oerr.Errorf("iamimport.import", oerr.Conflict, "import %s: %s", about, a.Notes[len(a.Notes)-1].Text)
	}
}

func errorOf[T any](_ T, err error) error { return err }

// anyOf reports whether a set of subjects has one of the named entities.
func anyOf(set map[string]bool, kind string, names []string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return set[subject(kind, name)] })
}

func (a *applier) run(ctx context.Context) error {
	a.suspended, a.deleted = map[string]bool{}, map[string]bool{}
	_, a.repeat = a.have.policies[a.have.marker]
	a.putMarkers(ctx)
	a.findChanges()
	a.source.holdUsers()
	for _, name := range sortedKeys(a.have.users) {
		if u := a.have.users[name]; a.have.ownsUser(u.Name) {
			a.revoke(ctx, u)
		}
	}
	a.revokeRoles(ctx)
	a.putLedger(ctx)
	for _, name := range sortedKeys(a.policies) {
		about := subject("policy", name)
		put := func() error { return a.client.PutPolicy(ctx, name, []byte(a.policies[name])) }
		if !a.changing[about] || a.change(about, put) {
			a.Policies++
		}
	}
	for _, name := range sortedKeys(a.groups) {
		if a.putGroup(ctx, name) {
			a.Groups++
		}
	}
	for _, name := range sortedKeys(a.users) {
		a.putUser(ctx, name)
	}
	a.putRoles(ctx)
	a.removeUnused(ctx)
	if a.err != nil && len(a.suspended) > 0 && !a.dryRun {
		return fmt.Errorf("%w; some imported users may be disabled until the command is repeated", a.err)
	}
	return a.err
}

// noRights is the statement of a policy that only holds information. Every user has this right anyway.
var noRights = statement{Effect: allow, Action: texts{"sts:AssumeRole"}}

func (a *applier) putMarkers(ctx context.Context) {
	document := encode("marker of objstore migrate", noRights)
	for _, name := range []string{disabledMarker, a.have.marker} {
		switch old, exists := a.have.policies[name]; {
		case !exists:
			a.mustChange(subject("policy", name), func() error { return a.client.PutPolicy(ctx, name, document) })
		case old.Name != name || old.Document != string(document):
			a.err = oerr.Errorf("iamimport.import", oerr.Conflict,
				"policy %s marks imported users and must give no rights; set it to %s", name, document)
		}
	}
}

func (a *applier) findChanges() {
	for _, name := range sortedKeys(a.policies) {
		about := subject("policy", name)
		if a.have.ownsPolicy(name) && a.have.edited(name) {
			a.skip(about, "it was edited here, and is left alone; detach and remove it to import it again")
			continue
		}
		a.changing[about] = a.have.policies[fold(name)].Document != a.policies[name]
		if a.changing[about] {
			a.noteUpdate(about, "it is", "written")
		}
	}
	for name, want := range a.groups {
		a.changing[subject("group", name)] = !isEmpty(a.groupChange(name)) || anyOf(a.changing, "policy", want.policies)
	}
}

// noteUpdate reports a change of a repeated import, because it may undo one that was made here.
func (a *applier) noteUpdate(about, what string, names ...string) {
	if a.repeat && a.err == nil && len(names) > 0 {
		a.note(about, "to match the %s, %s %s", a.source.noun(), what, strings.Join(names, ", "))
	}
}

func (a *applier) noteDifference(about string, c admin.AccessChange) {
	a.noteUpdate(about, "it gets the policies", without(c.Attach, []string{a.have.marker})...)
	a.noteUpdate(about, "it loses the policies", c.Detach...)
	a.noteUpdate(about, "it joins", c.Join...)
	a.noteUpdate(about, "it leaves", c.Leave...)
	a.noteUpdate(about, "it gets the", rights{grants: c.Grant, kmsKeys: c.GrantKMSKeys}.subjects()...)
	a.noteUpdate(about, "it loses the grants for", c.Revoke...)
	a.noteUpdate(about, "it loses the master keys", c.RevokeKMSKeys...)
	if c.RDMANetworks != nil || c.Limits != (admin.LimitsChange{}) {
		a.noteUpdate(about, "its limits or RDMA networks are", "set")
	}
}

// touches reports whether the plan changes the rights of a user that is here.
func (a *applier) touches(u admin.User) bool {
	return !isEmpty(a.userChange(u.Name)) || anyOf(a.changing, "policy", u.Policies) || anyOf(a.changing, "group", u.Groups)
}

// revoke takes away an imported user's outdated keys, and disables it if its rights will change.
func (a *applier) revoke(ctx context.Context, u admin.User) {
	about, want := subject("user", u.Name), a.users[u.Name]
	if want == nil { // it stays, because it may own buckets
		want = &user{disabled: true, removed: true}
		a.users[u.Name] = want
	}
	if a.have.disabledHere(u.Name) && !want.disabled {
		a.note(about, "it was disabled here, and stays disabled")
	}
	touched := a.touches(u)
	for _, k := range a.have.keysOf[fold(u.Name)] {
		a.source.revokeKey(ctx, u, k)
	}
	if !u.Disabled && (touched || want.disabled) {
		c := admin.AccessChange{Disabled: new(true), Attach: []string{disabledMarker}}
		a.mustChange(about, func() error { return errorOf(a.client.UpdateUser(ctx, u.Name, c)) })
		a.suspended[u.Name] = true
		if want.disabled && !want.held {
			a.noteUpdate(about, "it is", "disabled")
		}
	}
}

// admits reports whether a user or group can have its planned rights, and refuses it if not.
// Leaving out only the policy in question could drop a Deny.
func (a *applier) admits(about string, want rights, c admin.AccessChange) bool {
	gained := rights{policies: c.Attach, groups: c.Join}.subjects()
	for _, right := range want.subjects() {
		switch {
		case a.refused[about]:
		case a.refused[right]:
			a.refuse(about, "it needs %s, which was skipped", right)
		case a.altered[right] && slices.Contains(gained, right):
			a.refuse(about, "it would get %s, whose rights were changed here", right)
		}
	}
	return !a.refused[about]
}

func (a *applier) refuse(about, format string, args ...any) {
	a.refused[about] = true
	a.skip(about, format, args...)
}

func (a *applier) putGroup(ctx context.Context, name string) bool {
	about, c := subject("group", name), a.groupChange(name)
	if !a.admits(about, a.groups[name], c) {
		return false
	}
	put := a.client.CreateGroup
	if a.have.ownsGroup(name) {
		put = a.client.UpdateGroup
	}
	a.noteDifference(about, c)
	return isEmpty(c) || a.change(about, func() error { return errorOf(put(ctx, name, c)) })
}

func (a *applier) putUser(ctx context.Context, name string) {
	about, want := subject("user", name), a.users[name]
	if !a.admits(about, want.rights, a.userChange(name)) {
		if a.suspended[name] && !want.disabled {
			a.note(about, "its rights here are outdated, so it is disabled until an import succeeds")
		}
		return
	}
	missing := filter(want.keys, func(k admin.KeyRequest) bool {
		_, exists := a.have.keys[k.AccessKey]
		return !exists || a.deleted[k.AccessKey]
	})
	if old, exists := a.have.users[fold(name)]; exists {
		if !a.updateUser(ctx, old) {
			return
		}
	} else {
		if (len(missing) == 0 && len(want.keys) > 0) || !a.createUser(ctx, name, missing) {
			return
		}
		missing = missing[min(1, len(missing)):]
	}
	if !want.removed {
		a.Users++
	}
	a.Keys += len(want.keys) - len(missing)
	for _, k := range missing {
		if a.change(subject("access key", k.AccessKey), func() error { return errorOf(a.client.CreateKey(ctx, name, k)) }) {
			a.Keys++
			a.noteUpdate(about, "it gets the new or changed key", k.AccessKey)
		}
	}
}

// createUser creates a user with the first of its keys, if it has any.
func (a *applier) createUser(ctx context.Context, name string, keys []admin.KeyRequest) bool {
	about := subject("user", name)
	req := admin.UserRequest{AccessChange: a.userChange(name), NoKey: len(keys) == 0, AcceptBuckets: a.accept}
	if len(keys) > 0 {
		req.Key = keys[0]
	}
	if a.users[name].disabled {
		req.Disabled, req.Attach = new(true), append(req.Attach, disabledMarker)
	}
	if !a.change(about, func() error { return errorOf(a.client.CreateUser(ctx, name, req)) }) {
		return false
	}
	a.noteUpdate(about, "it is", "created")
	return true
}

func (a *applier) updateUser(ctx context.Context, u admin.User) bool {
	about, want := subject("user", u.Name), a.users[u.Name]
	c := a.userChange(u.Name)
	a.noteDifference(about, c)
	if !want.disabled && (a.suspended[u.Name] || slices.Contains(u.Policies, disabledMarker)) {
		c.Disabled, c.Detach = new(false), append(c.Detach, disabledMarker)
		if u.Disabled {
			a.noteUpdate(about, "it is", "enabled")
		}
	}
	return isEmpty(c) || a.change(about, func() error { return errorOf(a.client.UpdateUser(ctx, u.Name, c)) })
}

// removeUnused deletes the imported groups and policies that the source no longer has. The cluster
// refuses that for one that an operator's user still has.
func (a *applier) removeUnused(ctx context.Context) {
	for _, key := range sortedKeys(a.have.groups) {
		name := a.have.groups[key].Name
		if _, wanted := a.groups[name]; !wanted && a.have.ownsGroup(name) &&
			a.change(subject("removal of group", name), func() error { return a.client.DeleteGroup(ctx, name) }) {
			a.noteUpdate(subject("group", name), "it is", "removed")
		}
	}
	for _, name := range sortedKeys(a.have.imported) {
		if a.policies[name] == "" && !a.have.edited(name) &&
			a.change(subject("removal of policy", name), func() error { return a.client.DeletePolicy(ctx, name) }) {
			a.noteUpdate(subject("policy", name), "it is", "removed")
		}
	}
}
