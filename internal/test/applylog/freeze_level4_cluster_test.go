package applylog

import (
	"crypto/sha256"
	"encoding/base64"

	"objstore/cluster"
	"objstore/erasure"
	"objstore/internal/edge/arn"
	"objstore/internal/ident"
)

// raiseToLevel4 sends the same commands below level 4 and at it.
func (l clusterLog) raiseToLevel4() {
	l.formLevel3()
	commands := []cluster.Command{
		rotateKeys(cluster.StepTrust, 1), reseal(0, "access", "", "sealed"), putTarget("dr"),
		profileOp(cluster.OpRetireProfile, wideProfile()),
	}
	resize := cluster.Command{Op: cluster.OpDriveHealth,
		Drives: []cluster.Drive{{ID: 1, Incarnation: 1, Capacity: 9 << 40}}}
	l.refused(commands...)
	l.ok(resize, raise(4, 1), raise(3, 0), resize)
	l.ok(commands...)

	role := putRole("role")
	role.IAM.Role.Claims[0].Pattern = true
	abandon := addToken(3, 1)
	abandon.AbandonShards = true
	l.ok(createUser("ann", 1), putProvider("issuer"), putRole("role"), role, abandon, addToken(2, 0))

	joiner := addNode(2)
	joiner.Format = 3
	l.refused(joiner)
	joiner.Format = 4
	l.ok(joiner)
}

func initSealed() cluster.Command {
	c := initCluster(1)
	c.Format = 4
	c.Secret = base64.StdEncoding.EncodeToString([]byte("sealed"))
	c.GossipKey = nil
	return c
}

func (l clusterLog) sealedInit() {
	l.refused(edited(initSealed,
		func(c *cluster.Command) { c.Expect = 0 },
		func(c *cluster.Command) { c.AccessKey = "a b" },
		func(c *cluster.Command) { c.Secret = "not base64" },
		func(c *cluster.Command) { c.CAKey = nil },
	)...)
	l.ok(initSealed(), raise(4, 0))
	l.join(1, 1)
	l.ok(cluster.Command{Op: cluster.OpForm})
}

func rotateKeys(step cluster.KeyStep, generation uint32) cluster.Command {
	c := cluster.Command{Op: cluster.OpRotateKeys, KeyStep: step, KeyGeneration: generation, LastNode: 1}
	if step == cluster.StepTrust {
		c.CACert = []byte{'c', byte(generation)}
		c.CAKey = []byte{'k', byte(generation)}
	}
	return c
}

func reseal(generation uint32, accessKey string, old, sealed cluster.Bytes) cluster.Command {
	hash := sha256.Sum256([]byte(old))
	return cluster.Command{Op: cluster.OpResealKeys, KeyGeneration: generation,
		Resealed: []cluster.ResealedKey{{AccessKey: accessKey, Old: cluster.Bytes(hash[:]), Sealed: sealed}}}
}

// keyRotation abandons generation 1, and goes from plaintext secrets to generation 2.
func (l clusterLog) keyRotation() {
	l.formLevel3()
	l.ok(raise(4, 1), addToken(2, 0))
	l.refused(edited(func() cluster.Command { return rotateKeys(cluster.StepTrust, 1) },
		func(c *cluster.Command) { c.KeyGeneration = 2 },
		func(c *cluster.Command) { c.KeyStep = cluster.StepUse },
		func(c *cluster.Command) { c.LastNode = 0 },
		func(c *cluster.Command) { c.CAKey = nil },
	)...)
	l.ok(rotateKeys(cluster.StepTrust, 1))
	l.nowMS++
	l.ok(rotateKeys(cluster.StepTrust, 2), rotateKeys(cluster.StepUse, 2))

	wait := rotateKeys(cluster.StepWait, 2)
	l.refused(addNode(2), addToken(3, 0), wait, rotateKeys(cluster.StepDrop, 2),
		reseal(0, "access", "", "sealed"), reseal(2, "access", "", ""))
	late := createUser("ann", 1) // sealed with the previous generation, as is the target
	l.ok(late, putTarget("dr"), reseal(2, "access", "other", "ignored"), reseal(2, "absent", "", "ignored"),
		reseal(2, "access", "", "sealed"), reseal(2, late.IAM.Key.AccessKey, late.IAM.Key.Sealed, "again"))
	l.refused(wait)
	l.ok(l.changeTarget(func(t *cluster.Target) { t.SealedUnder = 2 }), wait)

	user, token := createUser("bob", 2), addToken(3, 0)
	l.refused(user, putTarget("late"), wait, rotateKeys(cluster.StepFinish, 2))
	user.KeyGeneration, token.KeyGeneration = 2, 2
	l.ok(user, token, rotateKeys(cluster.StepDrop, 2), rotateKeys(cluster.StepFinish, 2))
}

func (l clusterLog) formerCAs() {
	l.ok(initSealed())
	for g := uint32(1); g <= cluster.MaxFormerCAs+1; g++ {
		l.nowMS += dayMS
		l.ok(rotateKeys(cluster.StepTrust, g), rotateKeys(cluster.StepUse, g), reseal(g, "access", "sealed", "sealed"),
			rotateKeys(cluster.StepWait, g), rotateKeys(cluster.StepDrop, g), rotateKeys(cluster.StepFinish, g))
	}
}

func putTarget(name string) cluster.Command {
	return cluster.Command{Op: cluster.OpPutTarget, Target: &cluster.Target{Name: name, Kind: arn.S3,
		URL: "https://dr.example", Region: "north", BytesPerSec: 1 << 20, CA: "PEM", Sealed: "sealed", SecretID: hexID(1)}}
}

// changeTarget edits the stored target "dr".
func (l clusterLog) changeTarget(edit func(*cluster.Target)) cluster.Command {
	target := *l.view().Targets["dr"]
	edit(&target)
	return cluster.Command{Op: cluster.OpPutTarget, Target: &target}
}

func (l clusterLog) targets() {
	l.ok(initSealed(), createOwner(), putTarget("dr"))
	l.refused(edited(func() cluster.Command { return putTarget("new") },
		func(c *cluster.Command) { c.Target = nil },
		func(c *cluster.Command) { c.Target.Name = "New" },
		func(c *cluster.Command) { c.Target.Name = "dr" },
		func(c *cluster.Command) { c.Target.Revision = hexID(9999) },
		func(c *cluster.Command) { c.Target.Kind = "other" },
		func(c *cluster.Command) { c.Target.BytesPerSec = -1 },
		func(c *cluster.Command) { c.Target.URL = long(cluster.MaxTargetTextBytes + 1) },
		func(c *cluster.Command) { c.Target.CA = cluster.Bytes(long(cluster.MaxTargetCABytes + 1)) },
		func(c *cluster.Command) { c.Target.Sealed = cluster.Bytes(long(cluster.MaxTargetSealedBytes + 1)) },
		func(c *cluster.Command) { c.Target.Users = names("u", cluster.MaxTargetUsers+1) },
	)...)
	l.refused(l.changeTarget(func(t *cluster.Target) { t.Kind = arn.NATS }))
	grant := l.changeTarget(func(t *cluster.Target) { t.Users = []string{annID(), "absent", annID()} })
	l.ok(grant)
	l.refused(grant)
	l.ok(l.changeTarget(func(t *cluster.Target) { t.URL = "https://other.example" }))

	hook, bus := putTarget("hook"), putTarget("bus")
	hook.Target.Kind = arn.Webhook
	bus.Target.Kind, bus.Target.Subject = arn.NATS, "objects"
	remove := cluster.Command{Op: cluster.OpDeleteTarget, Target: &cluster.Target{Name: "dr"}}
	l.ok(hook, bus, iam(cluster.OpDeleteUser, change{Name: "ann"}), remove)
	l.refused(remove)
	l.send(putTarget(counter), cluster.MaxTargets, false)
}

func (l clusterLog) failedMounts() {
	fence := func(mount string) cluster.Command {
		return driveState(cluster.Drive{ID: 1, Incarnation: 1, State: cluster.DriveFenced, FailedMount: mount})
	}
	lift := func(mount string) cluster.Command {
		return driveState(cluster.Drive{ID: 1, Incarnation: 1, State: cluster.DriveActive, FailedMount: mount})
	}
	const operator = ""
	l.formLevel2(4, 1)
	l.ok(raise(4, 4), fence("first"), fence("second"))
	l.refused(lift("second"))
	l.ok(lift("first"), fence("second"), fence(operator), fence("second"))
	l.refused(lift("second"))
	l.ok(lift(operator), fence("third"), driveState(cluster.Drive{ID: 1, Incarnation: 2, UUID: hexID(1)}))
}

func wideProfile() erasure.Profile { return erasure.Profile{K: 3, M: 2} }

func profileOp(op cluster.Op, p erasure.Profile) cluster.Command {
	return cluster.Command{Op: op, Profile: p}
}

func (l clusterLog) nextPG() ident.PG { return ident.PG(len(l.view().PGs)) }

// widePG adds or restores one placement group of wideProfile.
func widePG(op cluster.Op, id ident.PG) cluster.Command {
	return cluster.Command{Op: op,
		PGs: []cluster.PG{{ID: id, Set: id, Profile: wideProfile(), Drives: []ident.Drive{1, 2, 3, 4, 5}}}}
}

// emptied is a group's report on the running retirement of wideProfile.
func (l clusterLog) emptied(group int) cluster.Command {
	return cluster.Command{Op: cluster.OpFinishRetirement, Profile: wideProfile(), Group: ident.Group(group),
		Epoch: l.view().Retirement(wideProfile()).Epoch}
}

func (l clusterLog) retireProfile() {
	l.formWithSpares(6)
	pg := l.nextPG()
	begin := profileOp(cluster.OpRetireProfile, wideProfile())
	cancel := profileOp(cluster.OpReopenProfile, wideProfile())
	use := profileOp(cluster.OpSetProfile, wideProfile())
	l.ok(raise(4, 6), widePG(cluster.OpAddPGs, pg), begin, begin)
	l.refused(profileOp(cluster.OpRetireProfile, l.view().Profile), use, widePG(cluster.OpAddPGs, pg+1), l.emptied(0))
	first := l.emptied(1)
	l.ok(first, first, cancel, cancel, first, begin, first)
	l.ok(l.move(pg, 6, cluster.MoveDrain))
	for group := len(l.view().Groups) - 1; group > 0; group-- {
		l.ok(l.emptied(group))
	}
	l.refused(use)
	l.ok(begin, cancel, widePG(cluster.OpAddPGs, pg+1), use)
}

// restoreRetired has a recovery restore placement groups while their profile is being retired.
func (l clusterLog) restoreRetired() {
	l.formWithSpares(5)
	begin := profileOp(cluster.OpRetireProfile, wideProfile())
	l.ok(raise(4, 5), widePG(cluster.OpAddPGs, l.nextPG()), begin, setSetting(cluster.SettingRecovery, "open"))
	l.refused(begin, l.emptied(1))

	pg := l.nextPG()
	restore := func() cluster.Command { return widePG(cluster.OpRestorePGs, pg) }
	gap := restore()
	gap.PGs[0].State, gap.PGs[0].Drives = cluster.PGRetired, nil
	l.ok(gap, widePG(cluster.OpRestorePGs, pg+1))
	l.refused(edited(restore,
		func(c *cluster.Command) { c.PGs = append(c.PGs, l.view().PGs[0]) },
		func(c *cluster.Command) { c.PGs[0].Drives = nil },
		func(c *cluster.Command) { c.PGs[0].Drives[0] = 99 },
	)...)
	l.ok(restore(), profileOp(cluster.OpReopenProfile, wideProfile()))
}
