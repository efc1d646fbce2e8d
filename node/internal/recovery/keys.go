package recovery

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"objstore/cluster"
	"objstore/cluster/pki"
	"objstore/internal/backup"
	"objstore/internal/ident"
	"objstore/keys/nodekey"
	"objstore/keys/secretfile"
	"objstore/node/internal/storage/folder"
)

// generationGap is how many key generations BackupOptions.NewKeys skips. The cluster may have used some since the backup.
const generationGap = 1000

const adviseNewKeys = "use a backup from after the last key rotation, or pass --new-keys and the same --backup on every surviving node"

// keysReport is the public part of a node's keyring.
type keysReport struct {
	Current uint32
	CACerts map[uint32][]byte // of every generation that the node accepts
}

func reportKeys(k pki.Keyring) keysReport {
	r := keysReport{Current: k.Current.Number, CACerts: map[uint32][]byte{}}
	for _, g := range k.Accepted() {
		r.CACerts[g.Number] = g.CACert
	}
	return r
}

// OriginOf returns the origin of the backups of a node's cluster, from before and after any key rotation.
func OriginOf(creds *pki.Credentials) backup.Origin {
	k := creds.Keyring()
	return backup.Origin{Cluster: creds.Cluster, CACert: k.Current.CACert, OtherCAs: knownCAs(k)}
}

// knownCAs returns every CA certificate in a keyring, the former ones first.
func knownCAs(k pki.Keyring) [][]byte {
	certs := slices.Clone(k.FormerCAs)
	for _, g := range k.Accepted() {
		certs = append(certs, g.CACert)
	}
	return certs
}

// openKeys reads the node's credentials and the backup, and issues new credentials if the node needs them.
func (n *Node) openKeys(dirs []string, nodeKeyFile string, from BackupOptions) error {
	self, saved := n.folders[0], n.set.Keys()
	key, err := secretfile.ReadNodeKey(cmp.Or(nodeKeyFile, saved.NodeKeyFile), dirs)
	for _, f := range n.folders {
		if key == nil && err == nil {
			key, err = nodekey.Of(filepath.Join(f.Dir, pki.CredentialsFile))
		}
	}
	if err != nil {
		return fmt.Errorf("cannot read the node key: %w; set %s to a copy of the key file, or see \"If the node key is lost\" in docs/operations/encryption.md",
			err, nodekey.Setting)
	}
	n.creds, err = n.set.Credentials(key)
	switch {
	case errors.Is(err, pki.ErrNodeKey) && !from.NewKeys:
		return folder.AdviseNodeKey(err)
	case err != nil && from.Path == "":
		return fmt.Errorf("%w; pass --backup and --ca-fingerprint to have the node's certificate issued again", err)
	case from.Path == "":
		return nil
	}
	if n.backup, err = openBackup(from, self.ClusterID, n.creds); err != nil {
		return fmt.Errorf("%s: %w", from.Path, err)
	}
	if n.creds != nil {
		if !from.NewKeys {
			return nil
		}
		n.former = n.creds.Keyring()
	}
	if n.creds, err = n.backup.issue(self.Node, from.NewKeys); err != nil {
		return err
	}
	n.reissued = true
	n.creds.SealWith(key)
	if had := max(saved.Generation, n.former.Current.Number); had > n.creds.Keyring().Current.Number {
		return n.rotatedOut()
	}
	return nil
}

// rotatedOut is the error for keys that are older than some that the cluster has used.
func (n *Node) rotatedOut() error {
	const cause = "the cluster's keys were rotated after these, and returning to them would let every drive from before back in: "
	if n.backup != nil && n.creds.Keyring().Current.Number == n.backup.view.Rotation.Generation+generationGap {
		return errors.New(cause + "an earlier recovery has used this backup with --new-keys, so use a later backup")
	}
	return errors.New(cause + adviseNewKeys)
}

// issue returns credentials for a node that cannot use its own. With newKeys, they are of a generation that no drive has ever
// held. Every node derives the same one, also in a repeated run, from the backup's secret key, which is on no data drive.
func (b *backupFile) issue(node ident.Node, newKeys bool) (*pki.Credentials, error) {
	id, rotation := b.origin.Cluster, b.view.Rotation
	k := pki.Keyring{Current: pki.Generation{Number: rotation.Generation, SealKey: b.keys.Seal, GossipKey: b.keys.Gossip}, FormerCAs: rotation.Certificates()}
	g := &k.Current
	ca, err := cluster.OpenCA(b.view, &pki.Credentials{SealKey: b.keys.Seal})
	if err != nil {
		return nil, err
	}
	if newKeys {
		seed, err := b.key.Derive(fmt.Sprintf("objstore recover %s %d", b.header.Fingerprint(), b.header.Time.UnixNano()))
		if err != nil {
			return nil, err
		}
		g.Number, k.FormerCAs = g.Number+generationGap, append(k.FormerCAs, ca.Cert.Raw)
		if ca, g.SealKey, g.GossipKey, err = pki.DeriveCA(id, seed, b.header.Time); err != nil {
			return nil, err
		}
	}
	g.CACert = ca.Cert.Raw
	if g.Number != 0 {
		der, err := ca.KeyDER()
		if err != nil {
			return nil, err
		}
		if g.CAKey, err = pki.Seal(g.SealKey, id, der); err != nil {
			return nil, err
		}
	}
	if g.Cert, g.Key, err = ca.NewNodeKey(node, time.Now()); err != nil {
		return nil, err
	}
	return pki.NewCredentialsFrom(id, node, k)
}

// planKeys makes group 0 agree with the survivors' keys. It continues with the newest generation that group 0 or any survivor
// uses. During a rotation the others hold that one too, and change to it when they start.
func (p *Plan) planKeys(now time.Time) error {
	v, ring := p.editor.View(), p.self.creds.Keyring()
	use, unused := v.Rotation.Generation, uint32(0)
	for _, s := range p.survivors {
		use = max(use, s.Keys.Current)
		for number := range s.Keys.CACerts {
			unused = max(unused, number)
		}
	}
	if max(use, unused) == 0 && v.Rotation.Phase == "" && (!p.self.creds.Sealed() || !v.NeedsReseal()) {
		return nil
	}
	to := ring.Find(use)
	for _, s := range p.survivors {
		if to == nil || !bytes.Equal(s.Keys.CACerts[use], to.CACert) {
			return p.self.rotatedOut()
		}
	}
	k := cluster.Rekeying{To: *to, Unused: unused, FormerCAs: ring.FormerCAs, SealKeys: ring.SealKeys()}
	if ring.Previous != nil {
		k.FormerCAs = append(slices.Clone(k.FormerCAs), ring.Previous.CACert)
	}
	if former := p.self.former; former.Current.CACert != nil {
		k.FormerCAs, k.SealKeys = append(knownCAs(former), k.FormerCAs...), append(k.SealKeys, former.SealKeys()...)
	}
	if b := p.self.backup; b != nil {
		k.Backup, k.SealKeys = b.view, append(k.SealKeys, b.keys.Seal, b.keys.PreviousSeal)
	}
	done, err := p.editor.Rekey(k, now)
	p.describeKeys(v.Rotation, use, done)
	return err
}

func (p *Plan) describeKeys(before cluster.KeyRotation, use uint32, done cluster.Rekeyed) {
	add := func(format string, args ...any) { p.keyNotes = append(p.keyNotes, fmt.Sprintf(format, args...)) }
	switch {
	case use != before.Generation && p.self.reissued:
		add("The cluster gets another CA, seal key and gossip key. Sessions and join tokens end. Take a new backup afterwards.")
	case use != before.Generation:
		add("Group 0 is from before a key rotation, and is sealed with the nodes' present keys. Access keys that were revoked since then " +
			"work again: objstore admin info lists them among the older keys.")
	case before.Phase == cluster.PhaseTrust:
		add("The unfinished key rotation is abandoned. Run objstore admin cluster rotate-keys again afterwards.")
	case before.Phase != "":
		add("The unfinished key rotation is completed. Sessions from before it end.")
	}
	if len(done.Removed) > 0 {
		add("These access keys are REMOVED, because the keys that sealed their secrets are lost: %s.", listNames(done.Removed))
	}
	if len(done.LostTargets) > 0 {
		add("These targets have lost their secrets, and receive nothing until objstore admin target set gives their URL and key again: %s.",
			listNames(done.LostTargets))
	}
	if done.NewRoot != "" {
		add("Root gets a new access key, which is saved in this node's %s.", folder.RootCredentialFile)
	}
}
