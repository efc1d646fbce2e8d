package cluster

import (
	"encoding/base64"

	"objstore/cluster/pki"
	"objstore/internal/format"
	"objstore/internal/oerr"
)

// SealedInit is Init for a cluster whose drives hold no secret in plaintext. The log keeps its first entry for a long time,
// so the root key in it is sealed too, and the gossip key is left to the nodes' credential files.
func SealedInit(ca *pki.CA, sealKey []byte, expect int, accessKey, secret string) (*Command, error) {
	sealed, err := SealSecret(sealKey, ca.Cluster, accessKey, secret)
	if err != nil {
		return nil, err
	}
	cmd, err := Init(ca, sealKey, nil, expect, accessKey, base64.StdEncoding.EncodeToString([]byte(sealed)))
	if err != nil {
		return nil, err
	}
	cmd.Format = format.SealedSecrets
	return cmd, nil
}

// applySealedInit applies the OpInit that SealedInit made to an empty state.
func (s *State) applySealedInit(cmd *Command) CommandResult {
	sealed, err := base64.StdEncoding.DecodeString(cmd.Secret)
	switch {
	case cmd.Expect < 1 || cmd.Expect > MaxNodes:
		return refuse(oerr.InvalidArgument, "sealed init: %d expected nodes, need 1 to %d", cmd.Expect, MaxNodes)
	case len(cmd.AccessKey) < minAccessKey || len(cmd.AccessKey) > maxAccessKey || !printable(cmd.AccessKey):
		return refuse(oerr.InvalidArgument, "sealed init: the access key needs %d to %d printable characters", minAccessKey, maxAccessKey)
	case err != nil || len(sealed) == 0 || len(sealed) > maxSealed:
		return refuse(oerr.InvalidArgument, "sealed init: the sealed secret needs 1 to %d bytes in base64", maxSealed)
	case len(cmd.CACert) == 0 || len(cmd.CACert) > maxCABytes || len(cmd.CAKey) == 0 || len(cmd.CAKey) > maxCABytes:
		return refuse(oerr.InvalidArgument, "sealed init: the CA's certificate and key need 1 to %d bytes", maxCABytes)
	}
	s.setHead(header{Format: cmd.Format, ClusterID: cmd.ClusterID, Expect: cmd.Expect})
	s.secret = secretRow{CACert: cmd.CACert, CAKey: cmd.CAKey}
	s.put(keySecret, s.secret)
	s.putCredential(credentialRow{AccessKey: cmd.AccessKey, Sealed: Bytes(sealed), Root: true})
	s.putGroup(&Group{ID: 0})
	return CommandResult{}
}
