package cluster

import (
	"bytes"
	"crypto/rand"
	"slices"
	"time"

	"objstore/cluster/pki"
	"objstore/internal/ident"
)

// Rekeying says which keys a recovered group 0 must use, and how its secrets are opened.
type Rekeying struct {
	To        pki.Generation // every survivor holds it
	Unused    uint32         // the highest number of a generation that was distributed, which no later rotation may reuse
	FormerCAs [][]byte
	SealKeys  [][]byte // every seal key that is known
	// Backup is an older group 0, or nil. It supplies the secrets that no known seal key opens.
	Backup *View
}

// Rekeyed says what Rekey did to the access keys and targets.
type Rekeyed struct {
	Removed []string // their secrets could not be opened
	NewRoot string   // created because no enabled root key was left

	LostTargets []string // their secrets could not be opened, and must be set again
}

// Rekey seals group 0 under the survivors' keys, and ends any key rotation. The rows may be from before a rotation, and the
// nodes must not return to that CA: every drive that left since then would be accepted again.
func (e *RecoveryEditor) Rekey(k Rekeying, now time.Time) (done Rekeyed, err error) {
	s := e.s
	for _, name := range sortedKeys(s.view.Keys) {
		c := s.view.Keys[name]
		secret, ok := k.open(c, s.head.ClusterID)
		if !ok {
			s.dropCredential(name)
			done.Removed = append(done.Removed, name)
		} else if err := s.putSealed(c.row(), string(secret), k.To); err != nil {
			return done, err
		}
	}
	if !slices.ContainsFunc(s.view.KeysOf(""), func(c *Credential) bool { return !c.Disabled }) {
		done.NewRoot = "OBJ" + rand.Text()[:17]
		row := credentialRow{AccessKey: done.NewRoot, Root: true, Created: now.UnixMilli(), Generation: ident.New(), CreatedUnder: k.To.Number}
		if err := s.putSealed(row, rand.Text()+rand.Text()[:14], k.To); err != nil {
			return done, err
		}
	}
	if len(s.secret.GossipKey) > 0 && k.To.Number == 0 { // the cluster was not created sealed
		s.own(partSettings)
		s.view.Setting[settingUnsealed] = "0"
		s.put(textKey(rowSetting, settingUnsealed), "0")
	}
	s.endRotation(k, now)
	done.LostTargets, err = s.rekeyTargets(k)
	return done, err
}

func (k Rekeying) open(c *Credential, cluster ident.ID) (SecretString, bool) {
	copies := []*Credential{c}
	if k.Backup != nil {
		if old := k.Backup.Keys[c.AccessKey]; old != nil && old.User == c.User && old.Created == c.Created {
			copies = append(copies, old)
		}
	}
	for _, c := range copies {
		for _, key := range k.SealKeys {
			if secret, err := c.OpenSecret(key, cluster); err == nil {
				return secret, true
			}
		}
	}
	return "", false
}

func (s *State) putSealed(row credentialRow, secret string, g pki.Generation) (err error) {
	if row.Sealed, err = sealSecret(g.SealKey, s.head.ClusterID, row.AccessKey, secret); err != nil {
		return err
	}
	row.Secret, row.SealedUnder = "", g.Number
	s.putCredential(row)
	return nil
}

// endRotation makes k.To the generation in use, with no rotation in progress.
func (s *State) endRotation(k Rekeying, now time.Time) {
	r := s.view.Rotation
	former := slices.Concat(r.Certificates(), k.FormerCAs, [][]byte{s.secret.CACert})
	if !bytes.Equal(s.secret.CACert, k.To.CACert) {
		s.secret = secretRow{CACert: k.To.CACert, CAKey: k.To.CAKey}
		for _, hash := range sortedKeys(s.tokens) { // they name the old CA
			s.dropToken(hash)
		}
	}
	s.secret.GossipKey = nil
	s.put(keySecret, s.secret)
	next := KeyRotation{Generation: k.To.Number, Previous: r.Previous, Began: r.Began, Finished: r.Finished}
	if r.Generation != next.Generation {
		next.Previous = r.Generation
	}
	if r.Generation != next.Generation || r.Phase == PhaseUse || r.Phase == PhaseDrop {
		next.Finished = now.UnixMilli()
	}
	if unused := max(k.Unused, r.Next); unused > next.Generation {
		next.Next = unused
	}
	for _, der := range former {
		if !bytes.Equal(der, k.To.CACert) && !slices.Contains(next.FormerCAs, Bytes(der)) {
			next.FormerCAs = append(next.FormerCAs, Bytes(der))
		}
	}
	next.FormerCAs = next.FormerCAs[max(0, len(next.FormerCAs)-MaxFormerCAs):]
	s.putRotation(&next)
}
