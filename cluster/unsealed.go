package cluster

import (
	"context"
	"strconv"

	"objstore/internal/oerr"
)

// settingUnsealed is the newest key generation that a node had in plaintext before it sealed its folders.
const settingUnsealed = "keys.unsealed_generation"

// RecordUnsealed records that the calling node has had the cluster's present keys in plaintext.
func RecordUnsealed(ctx context.Context, src Source) error {
	v, err := src.Sync(ctx)
	if err == nil {
		newest := v.Rotation.Generation
		if v.Rotation.Phase == PhaseTrust {
			newest = v.Rotation.Next
		}
		_, err = Exec(ctx, src, &Command{Op: OpSetSetting, Settings: map[string]string{settingUnsealed: strconv.FormatUint(uint64(newest), 10)}})
	}
	return oerr.Wrap("cluster.record_unsealed", err)
}

// KeysWereUnsealed reports whether a node that is sealed now once had the keys in use in plaintext. Sealing replaces files,
// but their old bytes stay in free blocks, so only a rotation ends this.
func (v *View) KeysWereUnsealed() bool {
	generation, err := strconv.ParseUint(v.Setting[settingUnsealed], 10, 32)
	return err == nil && uint32(generation) >= v.Rotation.Generation
}
